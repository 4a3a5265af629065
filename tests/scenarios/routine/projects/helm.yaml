# A chart with remote dependencies, and an image that nyl builds. The commits are from jupyterhub/mybinder.org-deploy.
sequences:
- - name: move-values-into-secret
    commit: '0239cb60'
    edit: [[chart/values.yaml, '[crawler, miner]', '[]'], [applications/shop/hub.yaml, AgAAAAAA, AgBBBBBB]]
    gains: {SealedSecret hub/blocked: AgBBBBBB}
    loses: {ConfigMap hub/hub: crawler}
  - name: edit-sealed-secret
    commit: '6c572d0d'
    edit: [[applications/shop/hub.yaml, AgBBBBBB, AgCCCCCC]]
    gains: {SealedSecret hub/blocked: AgCCCCCC}
  - name: edit-sealed-secret-again
    commit: '5afb4c41'
    edit: [[applications/shop/hub.yaml, AgCCCCCC, AgDDDDDD]]
    gains: {SealedSecret hub/blocked: AgDDDDDD}

singles:
- name: bump-action
  commit: 'a780acc1'
  edit: [[.github/workflows/test.yml, '@v1', '@v2']]
- name: bump-hook
  commit: '721ef3fb'
  edit: [[.pre-commit-config.yaml, v1, v2]]
- name: bump-chart-with-new-values
  commit: '95860dbc'
  edit: [[chart/Chart.yaml, 3.0.0, 4.0.0], [chart/values.yaml, 'verbosity: info', 'log: {level: info}']]
  gains: {ConfigMap hub/proxy: 'level: info'}
  loses: {ConfigMap hub/proxy: verbosity}

pairs:
- - name: bump-subchart
    commit: '3e6cfbf4'
    edit: [[chart/Chart.yaml, 2.0.0, 2.1.0]]
    gains: {Service hub/metrics: 2.1.0}
  - name: bump-image-value
    commit: 'da5b8c72'
    edit: [[chart/values.yaml, 'builder:1', 'builder:2']]
    gains: {ConfigMap hub/hub: 'builder:2'}
- - name: build-image
    edit: [[hub/index.html, Welcome, Hello]]
    gains: {image routine-hub: Hello}
  - name: build-image-and-remove-object
    edit: [[hub/Dockerfile, index.html, index.html help.html], [chart/values.yaml, 'enabled: true', 'enabled: false']]
    write: {hub/help.html: <h1>Help</h1>}
    destroys: [Service hub/metrics]
    gains: {image routine-hub: Help}

charts:
  metrics:
    2.0.0: &metrics |
      apiVersion: v1
      kind: Service
      metadata: {name: metrics, labels: {helm.sh/chart: 'metrics-{{ .Chart.Version }}'}}
      spec: {ports: [{port: 9090}]}
    2.1.0: *metrics
  proxy:
    3.0.0: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: proxy}
      data: {verbosity: '{{ .Values.verbosity }}'}
    4.0.0: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: proxy}
      data: {level: '{{ .Values.log.level }}'}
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
      releaseInputs:
        shop/hub: {image: {fromUnit: {unit: image, artifact: image, pointer: /reference}}}
  units/image.yaml: |
    apiVersion: units.gitops.nyl/v1
    kind: OciImage
    metadata: {name: image}
    spec:
      context: {path: hub}
      repository: $REGISTRY/routine-hub
      builder: {tool: buildah}
      env: {optional: $TOOL_VARIABLES}
  hub/Dockerfile: |
    FROM scratch
    COPY index.html /srv/
  hub/index.html: <h1>Welcome</h1>
  applications/shop/hub.yaml: |
    apiVersion: k8s.nyl/v1
    kind: Release
    metadata: {name: hub, namespace: hub}
    spec: {inputs: {image: {type: string}}}
    ---
    apiVersion: k8s.nyl/v1
    kind: HelmChart
    metadata: {name: hub}
    spec: {chart: {name: ./chart}, values: {image: '{{ inputs.image }}'}}
    ---
    apiVersion: bitnami.com/v1alpha1
    kind: SealedSecret
    metadata: {name: blocked}
    spec: {encryptedData: {list: AgAAAAAA}}
  chart/Chart.yaml: |
    apiVersion: v2
    name: hub
    version: 0.1.0
    dependencies:
    - {name: metrics, version: 2.0.0, repository: '$CHARTS', condition: metrics.enabled}
    - {name: proxy, version: 3.0.0, repository: '$CHARTS'}
  chart/values.yaml: |
    blocked: [crawler, miner]
    builder: builder:1
    metrics: {enabled: true}
    proxy: {verbosity: info}
  chart/templates/hub.yaml: |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: hub}
    data: {blocked: '{{ join "," .Values.blocked }}', builder: '{{ .Values.builder }}'}
    ---
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: hub}
    spec:
      selector: {matchLabels: {app: hub}}
      template:
        metadata: {labels: {app: hub}, annotations: {checksum/config: '{{ toJson .Values | sha256sum }}'}}
        spec: {containers: [{name: hub, image: '{{ .Values.image }}'}]}
  .github/workflows/test.yml: |
    on: pull_request
    jobs: {test: {runs-on: ubuntu-latest, steps: [{uses: acme/test@v1}]}}
  .pre-commit-config.yaml: |
    repos: [{repo: 'https://git.example.com/format', rev: v1, hooks: [{id: format}]}]
