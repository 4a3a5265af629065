# Overlays with a remote base, a generator and a chart. The commits are from redhat-appstudio/infra-deployments.
sequences:
- - name: bump-remote-base
    commit: '0ab3d176'
    edit: [[web/prod/kustomization.yaml, v1.0, v1.1]]
    gains: {Deployment web/web: 'web:v1.1', Service web/web: '8080'}
  - name: restore-remote-base
    commit: '67b47619'
    edit: [[web/prod/kustomization.yaml, v1.1, v1.0]]
    gains: {Deployment web/web: 'web:v1.0'}
    loses: {Service web/web: '8080'}

singles:
- name: bump-inflated-chart
  commit: '159bd9fd'
  edit: [[cache/kustomization.yaml, 1.0.0, 1.1.0], [cache/kustomization.yaml, 'size: 1g', 'size: 1g, filter: gzip']]
  gains: {ConfigMap cache/cache: gzip}
- name: bump-image-tag
  commit: 'ff1c746f'
  edit: [[web/prod/kustomization.yaml, 'newTag: v1.0', 'newTag: v1.2']]
  gains: {Deployment web/web: 'web:v1.2'}
- name: add-application
  commit: '7b6b7cdb'
  write:
    applications/shop/queue.yaml: |
      {apiVersion: k8s.nyl/v1, kind: Release, metadata: {name: queue, namespace: queue}}
      ---
      {apiVersion: k8s.nyl/v1, kind: Kustomize, metadata: {name: queue}, spec: {path: ./queue}}
    queue/kustomization.yaml: 'resources: [queue.yaml]'
    queue/queue.yaml: '{apiVersion: example.com/v1, kind: Queue, metadata: {name: jobs, namespace: queue}}'
  gains: {Queue queue/jobs: jobs, Application argocd/prod-queue: queue}
- name: patch-one-cluster
  commit: 'a2b60d71'
  edit: [[web/prod/kustomization.yaml, 'images:', "patches: [{path: args.yaml, target: {kind: Deployment}}]\nimages:"]]
  write: {web/prod/args.yaml: '- {op: add, path: /spec/template/spec/containers/0/args, value: [--region=east]}'}
  gains: {Deployment web/web: region=east}
- name: add-unused-overlay
  commit: '4376c1f7'
  write: {web-next/kustomization.yaml: 'resources: [../web/base]', web-next/README.md: Not deployed yet.}
- name: add-cluster-overlays
  commit: 'e952b760'
  write:
    applications/shop/west.yaml: |
      {apiVersion: k8s.nyl/v1, kind: Release, metadata: {name: west, namespace: west}}
      ---
      {apiVersion: k8s.nyl/v1, kind: Kustomize, metadata: {name: web}, spec: {path: ./west/web}}
      ---
      {apiVersion: k8s.nyl/v1, kind: Kustomize, metadata: {name: cache}, spec: {path: ./west/cache}}
    west/web/kustomization.yaml: '{namespace: west, resources: [../../web/base]}'
    west/cache/kustomization.yaml: '{namespace: west, resources: [../../cache]}'
  gains: {Deployment west/web: web, ConfigMap west/cache: 1g}

pairs:
- - name: edit-generated-config
    edit: [[web/base/app.conf, workers=2, workers=4]]
    gains: {ConfigMap web/web: workers=4}
  - name: edit-same-generator
    edit: [[web/base/log.conf, info, debug]]
    gains: {ConfigMap web/web: level=debug}

bases:
  v1.0:
    deploy/kustomization.yaml: 'resources: [service.yaml]'
    deploy/service.yaml: '{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}'
  v1.1:
    deploy/service.yaml: '{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 8080}]}}'
charts:
  cache:
    1.0.0: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: cache}
      data: {size: '{{ .Values.size }}'}
    1.1.0: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: cache}
      data: {size: '{{ .Values.size }}', filter: '{{ .Values.filter }}'}
files:
  units/kubernetes.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: KubernetesPublication
    metadata: {name: kubernetes}
    spec: {target: '$ENVIRONMENT', env: {optional: $TOOL_VARIABLES}}
  applications/shop/_application-group.yaml: |
    apiVersion: k8s.gitops.nyl/v1
    kind: ApplicationGroup
    metadata: {name: shop}
    spec:
      applicationNameTemplate: '{{ target.metadata.name }}-{{ release.name }}'
      syncPolicy: {automated: {prune: true}}
  targets/$EACH.yaml: |
    apiVersion: k8s.gitops.nyl/v1
    kind: Cluster
    metadata: {name: $EACH}
    spec: {destination: {name: $EACH}}
    ---
    apiVersion: k8s.gitops.nyl/v1
    kind: DeploymentTarget
    metadata: {name: $EACH}
    spec:
      clusterRef: {name: $EACH}
      publication: {revision: deploy/$EACH}
  applications/shop/web.yaml: |
    {apiVersion: k8s.nyl/v1, kind: Release, metadata: {name: web, namespace: web}}
    ---
    {apiVersion: k8s.nyl/v1, kind: Kustomize, metadata: {name: web}, spec: {path: './web/{{ target.metadata.name }}'}}
  web/$EACH/kustomization.yaml: |
    resources: [../base, '$BASES//deploy?ref=v1.0']
    images: [{name: web, newTag: v1.0}]
  web/base/kustomization.yaml: |
    resources: [deployment.yaml]
    configMapGenerator: [{name: web, files: [app.conf, log.conf]}]
  web/base/app.conf: workers=2
  web/base/log.conf: level=info
  web/base/deployment.yaml: |
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers: [{name: web, image: web}]
          volumes: [{name: config, configMap: {name: web}}]
  applications/shop/cache.yaml: |
    {apiVersion: k8s.nyl/v1, kind: Release, metadata: {name: cache, namespace: cache}}
    ---
    {apiVersion: k8s.nyl/v1, kind: Kustomize, metadata: {name: cache}, spec: {path: ./cache}}
  cache/kustomization.yaml: |
    helmCharts: [{name: cache, releaseName: cache, repo: '$CHARTS', version: 1.0.0, valuesInline: {size: 1g}}]
