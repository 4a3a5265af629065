#!/usr/bin/env python3
"""Baseline for rendering and committing a tree of Kubernetes manifests.

    floor_render.py lay DIR RELEASES      DIR/work with templates/*.yaml (10 Jinja templates, about 22 lines each) and
                                          releases/rNNNN.yaml (values), and DIR/remote.git
    floor_render.py render DIR [OPTIONS]  every release x every template = one resource, one file each, an index with
                                          SHA-256 sums, one commit on branch `rendered`, pushed
Options: --no-push  --no-commit (write files to DIR/out only)  --files (write files, `git add`, `git commit` in a
checkout instead of streaming into the branch)  --pass-through (keep the rendered text; parse it only to check it)
--no-parse (neither parse nor dump: rendering and hashing alone).  FLOOR_TRACE=1 prints the phases.
"""

import time

T0 = time.perf_counter()
import hashlib
import itertools
import json
import os
import subprocess
import sys

ENV = os.environ | {
    "GIT_AUTHOR_NAME": "b",
    "GIT_AUTHOR_EMAIL": "b@b",
    "GIT_COMMITTER_NAME": "b",
    "GIT_COMMITTER_EMAIL": "b@b",
}
KINDS = [
    "Deployment",
    "Service",
    "ConfigMap",
    "ServiceAccount",
    "Role",
    "RoleBinding",
    "Ingress",
    "NetworkPolicy",
    "HorizontalPodAutoscaler",
    "PodDisruptionBudget",
]
marks = []


def mark(n):
    marks.append((n, time.perf_counter()))


def git(cwd, *a, data=None):
    return subprocess.run(["git", *a], cwd=cwd, env=ENV, input=data, check=True, stdout=subprocess.PIPE).stdout


def template(kind):
    return (
        f"apiVersion: bench/v1\nkind: {kind}\nmetadata:\n  name: {{{{ release.name }}}}\n"
        "  namespace: {{ release.namespace }}\n  labels:\n    app.kubernetes.io/name: {{ release.name }}\n"
        "    app.kubernetes.io/managed-by: bench\n{% for k, v in values.labels.items() %}    {{ k }}: {{ v | tojson }}\n"
        "{% endfor %}spec:\n  replicas: {{ values.replicas }}\n  selector:\n    matchLabels:\n"
        "      app: {{ release.name }}\n  template:\n    spec:\n      containers:\n        - name: main\n"
        "          image: {{ values.image.repository }}:{{ values.image.tag }}\n          ports:\n"
        "{% for p in values.ports %}            - containerPort: {{ p }}\n{% endfor %}"
        "{% if values.debug %}          args: [--debug]\n{% endif %}"
    )


def lay(d, n):
    w = os.path.join(d, "work")
    for x in ("templates", "releases"):
        os.makedirs(os.path.join(w, x))
    for k in KINDS:
        open(os.path.join(w, "templates", k.lower() + ".yaml"), "w").write(template(k))
    for i in range(n):
        open(os.path.join(w, "releases", f"r{i:04d}.yaml"), "w").write(
            f"name: r{i:04d}\nnamespace: ns{i % 10}\nvalues:\n  replicas: {i % 5}\n  debug: {str(i % 2 == 0).lower()}\n"
            f"  labels:\n    team: t{i % 7}\n    tier: web\n  image:\n    repository: registry.example/app\n    tag: v{i}\n"
            "  ports: [8080, 9090]\n"
        )
    git(d, "init", "-q", "--bare", "-b", "main", "remote.git")
    git(w, "init", "-q", "-b", "main")
    git(w, "remote", "add", "origin", "../remote.git")
    git(w, "add", "-A")
    git(w, "commit", "-q", "-m", "x")


def main():
    op = sys.argv[1]
    d = os.path.abspath(sys.argv[2])
    opt = set(sys.argv[3:])
    if op == "lay":
        return lay(d, int(sys.argv[3]))
    mark("start")
    import yaml
    from jinja2 import Environment, StrictUndefined

    mark("import yaml, jinja2")
    L = yaml.CSafeLoader
    D = yaml.CSafeDumper
    w = os.path.join(d, "work")
    env = Environment(cache_size=0, undefined=StrictUndefined, keep_trailing_newline=True)
    tdir = os.path.join(w, "templates")
    rdir = os.path.join(w, "releases")
    tpls = [(f[:-5], env.from_string(open(os.path.join(tdir, f)).read())) for f in sorted(os.listdir(tdir))]
    mark("compile templates")
    rels = [yaml.load(open(os.path.join(rdir, f)).read(), L) for f in sorted(os.listdir(rdir))]
    mark("parse releases")
    texts = [
        (f"{r['namespace']}/{r['name']}/{k}.yaml", t.render(release=r, values=r["values"]))
        for r in rels
        for k, t in tpls
    ]
    mark("render")
    if "--no-parse" not in opt:
        objs = [yaml.load(t, L) for _, t in texts]
        mark("parse resources")
        if "--pass-through" not in opt:
            texts = [(p, yaml.dump(o, Dumper=D, sort_keys=False)) for (p, _), o in zip(texts, objs, strict=False)]
            mark("dump resources")
    files = [(p, t.encode()) for p, t in texts]
    idx = {p: hashlib.sha256(b).hexdigest() for p, b in files}
    files.append(("index.json", json.dumps(idx, indent=1).encode()))
    mark("hash + index")
    if "--files" in opt or "--no-commit" in opt:
        out = os.path.join(d, "out")
        if "--files" in opt and not os.path.isdir(out):
            git(d, "init", "-q", "-b", "rendered", "out")
        for p, b in files:
            f = os.path.join(out, p)
            os.makedirs(os.path.dirname(f), exist_ok=True)
            with open(f, "wb") as h:
                h.write(b)
        mark("write files")
        if "--files" in opt:
            git(out, "add", "-A")
            mark("git add")
            git(out, "commit", "-q", "--allow-empty", "-m", "x")
            mark("git commit")
            if "--no-push" not in opt:
                git(out, "push", "-q", "-f", os.path.join(d, "remote.git"), "rendered")
                mark("push")
    else:
        s = [b"commit refs/heads/rendered\ncommitter b <b@b> 1700000000 +0000\ndata 1\nx\ndeleteall\n"]
        s += [b"M 100644 inline %b\ndata %d\n%b\n" % (p.encode(), len(b), b) for p, b in files]
        git(w, "fast-import", "--quiet", "--force", data=b"".join(s))
        mark("commit (fast-import)")
        if "--no-push" not in opt:
            git(w, "push", "-q", "-f", "origin", "rendered")
            mark("push")
    if os.environ.get("FLOOR_TRACE"):
        for (_, x), (n, y) in itertools.pairwise(marks):
            print(f"  {n:<22} {1e3 * (y - x):8.1f} ms", file=sys.stderr)
        print(f"  in-process total {1e3 * (marks[-1][1] - T0):.1f} ms", file=sys.stderr)
    return None


main()
