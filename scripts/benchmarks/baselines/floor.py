#!/usr/bin/env python3
"""Baseline for a run of N units: the minimum work, without validation, reports or recovery.

    floor.py lay DIR N                  lay DIR/work (checkout) and DIR/remote.git (bare) with N units
    floor.py noop DIR                   everything up to date: decide that nothing runs
    floor.py full DIR                   everything runs, 4 shells at a time, with one push before each 4

A unit is units/uNNNN.yaml (12 lines; its command line holds two Jinja expressions) with one input file; odd units need
the unit before them. Its key is a SHA-256 over the resolved spec, the blob ids of its inputs and, for odd units, the
key of the unit before. Receipts are YAML files units/uNNNN.yaml at refs/heads/state on the remote, one commit per run.

Like nyl, a full run records each start on the remote and reads holds before it starts a unit. One atomic push does both
for the next four units: it adds their starts and the previous results to the run ref, and it includes the lease ref. A
hold would add a commit there, so that the push fails and no unit starts.

It does not validate, report or recover. Set FLOOR_TRACE=1 for the phases on standard error.
"""

import time

T0 = time.perf_counter()
import hashlib
import itertools
import json
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

T1 = time.perf_counter()

ENV = os.environ | {
    "GIT_AUTHOR_NAME": "b",
    "GIT_AUTHOR_EMAIL": "b@b",
    "GIT_COMMITTER_NAME": "b",
    "GIT_COMMITTER_EMAIL": "b@b",
}
marks = []


def mark(name):
    marks.append((name, time.perf_counter()))


def git(cwd, *a, data=None):
    return subprocess.run(["git", *a], cwd=cwd, env=ENV, input=data, check=True, stdout=subprocess.PIPE).stdout


def tree(cwd, rev):
    out = {}
    for rec in git(cwd, "ls-tree", "-r", "-z", rev).split(b"\0"):
        if rec:
            meta, path = rec.split(b"\t", 1)
            out[path.decode()] = meta.split()[2]
    return out


def blobs(cwd, ids):
    p = subprocess.Popen(
        ["git", "cat-file", "--batch"], cwd=cwd, env=ENV, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=1 << 20
    )
    t = threading.Thread(target=lambda: (p.stdin.write(b"".join(i + b"\n" for i in ids)), p.stdin.close()))
    t.start()
    out = []
    while head := p.stdout.readline():
        out.append(p.stdout.read(int(head.split()[2]) + 1)[:-1])
    t.join()
    p.wait()
    return out


def lay(d, n):
    w = os.path.join(d, "work")
    os.makedirs(w)
    git(d, "init", "-q", "--bare", "-b", "main", "remote.git")
    git(w, "init", "-q", "-b", "main")
    git(w, "remote", "add", "origin", "../remote.git")
    s = [b"commit refs/heads/main\ncommitter b <b@b> 1700000000 +0000\ndata 1\nx\n"]
    for k in range(n):
        u = f"u{k:04d}"
        dep = f"  dependsOn: [u{k - 1:04d}]\n" if k % 2 else "  dependsOn: []\n"
        cmd = "true {{ values.replicas }} {{ unit.name }}"
        y = (
            f"apiVersion: bench/v1\nkind: Unit\nmetadata:\n  name: {u}\n  labels:\n    team: t{k % 7}\nspec:\n{dep}"
            f"  inputs:\n    files: [inputs/{u}.txt]\n    values:\n      replicas: {k % 5}\n"
            f'      image: registry.example/app:{k}\n  command: "{cmd}"\n'
        ).encode()
        i = b"input %09d\n" % k
        s.append(b"M 100644 inline units/%b.yaml\ndata %d\n%b\n" % (u.encode(), len(y), y))
        s.append(b"M 100644 inline inputs/%b.txt\ndata %d\n%b\n" % (u.encode(), len(i), i))
    git(w, "fast-import", "--quiet", data=b"".join(s))
    git(w, "reset", "-q", "--hard", "main")
    git(w, "push", "-q", "origin", "main")


def resolve(w):
    """unit -> (dependencies, command, key) of the commit at HEAD, in dependency order."""
    t = tree(w, "HEAD")
    mark("ls-tree HEAD")
    paths = [p for p in t if p.startswith("units/")]
    units = parse(w, t, paths)
    done = {}

    def key(name):
        if name not in done:
            s = units[name]
            up = [key(x)[2] for x in s["dependsOn"]]
            raw = json.dumps(
                [s, [t[f].decode() for f in s["inputs"]["files"]], up], sort_keys=True, separators=(",", ":")
            )
            done[name] = (s["dependsOn"], s["command"], hashlib.sha256(raw.encode()).hexdigest())
        return done[name]

    for name in units:
        key(name)
    mark("keys")
    return done


def parse(w, t, paths):
    """unit -> its spec, with its command rendered."""
    import yaml
    from jinja2 import Environment

    L = yaml.CSafeLoader
    mark("import yaml, jinja2")
    texts = blobs(w, [t[p] for p in paths])
    mark("cat-file specs")
    docs = [yaml.load(x, L) for x in texts]
    mark("parse specs")
    env = Environment(cache_size=0)
    memo = {}
    units = {}
    for doc in docs:
        s = doc["spec"]
        name = doc["metadata"]["name"]
        src = s["command"]
        if "{{" in src or "{%" in src or "{#" in src:
            tpl = memo.get(src)
            if tpl is None:
                tpl = memo[src] = env.from_string(src)
            s["command"] = tpl.render(unit=doc["metadata"], values=s["inputs"]["values"])
        units[name] = s
    mark("render")
    return units


def recorded(w):
    """unit -> key in the receipts at the remote's state ref; fetches it only when the remote has another commit."""
    out = git(w, "ls-remote", "origin", "refs/heads/state", "refs/nyl/*")
    mark("ls-remote")
    heads = {r: h for h, r in (x.split(b"\t") for x in out.splitlines())}
    tip = heads.get(b"refs/heads/state")
    if tip is None:
        return {}, None
    have = subprocess.run(
        ["git", "rev-parse", "-q", "--verify", "refs/remotes/origin/state"], cwd=w, env=ENV, stdout=subprocess.PIPE
    ).stdout.strip()
    if have != tip:
        git(w, "fetch", "-q", "--no-tags", "origin", "+refs/heads/state:refs/remotes/origin/state")
    mark("compare tip / fetch")
    t = tree(w, tip.decode())
    texts = blobs(w, t.values())
    mark("cat-file receipts")
    import yaml

    keys = {p[6:-5]: yaml.load(x, yaml.CSafeLoader)["spec"]["key"] for p, x in zip(t, texts, strict=False)}
    mark("parse receipts")
    return keys, tip.decode()


def commit(w, ref, parent, records):
    s = f"commit {ref}\ncommitter b <b@b> 1700000000 +0000\ndata 1\nx\n" + (f"from {parent}\n" if parent else "")
    s += "".join(f"M 100644 inline units/{u}.yaml\ndata {len(y)}\n{y}\n" for u, y in records.items())
    git(w, "fast-import", "--quiet", "--force", data=s.encode())


def main():
    op = sys.argv[1]
    d = os.path.abspath(sys.argv[2])
    if op == "lay":
        return lay(d, int(sys.argv[3]))
    mark("start")
    w = os.path.join(d, "work")
    old, tip = recorded(w)
    units = resolve(w)
    todo = [u for u, x in units.items() if old.get(u) != x[2]]
    mark("decide")
    if op == "full" and todo:
        pend = set(todo)
        waves = []
        ok = set()
        while pend:
            wave = [u for u in pend if not any(x in pend for x in units[u][0])]
            waves.append(wave)
            pend -= set(wave)
        mark("waves")
        head = git(w, "rev-parse", "HEAD").strip().decode()
        git(w, "push", "-q", "origin", f"{head}:refs/nyl/lease")  # take the lease
        mark("push lease")

        def run(u):
            p = subprocess.run(["/bin/sh", "-c", units[u][1]], capture_output=True)
            if p.returncode == 0:
                ok.add(u)

        def receipt(u):
            return (
                f"apiVersion: bench/v1\nkind: Receipt\nmetadata:\n  name: {u}\nspec:\n  key: {units[u][2]}\n"
                f"status:\n  phase: {'Succeeded' if u in ok else 'Failed'}\n  exitCode: {0 if u in ok else 1}\n"
                f"  startedAt: '2026-01-01T00:00:00Z'\n  finishedAt: '2026-01-01T00:00:01Z'\n"
            )

        finished = []
        parent = None
        with ThreadPoolExecutor(4) as ex:
            for batch in (wave[i : i + 4] for wave in waves for i in range(0, len(wave), 4)):
                records = {u: receipt(u) for u in finished} | {u: f"started: {units[u][2]}\n" for u in batch}
                commit(w, "refs/nyl/run", parent, records)
                git(w, "push", "-q", "--atomic", "origin", "refs/nyl/run", f"{head}:refs/nyl/lease")
                list(ex.map(run, batch))
                finished = batch
                parent = "refs/nyl/run^0"
        mark("record starts, run commands")
        commit(w, "refs/heads/state", tip, {u: receipt(u) for u in todo})
        mark("commit receipts")
        git(w, "push", "-q", "--atomic", "origin", "refs/heads/state", ":refs/nyl/run", ":refs/nyl/lease")
        git(w, "update-ref", "refs/remotes/origin/state", "refs/heads/state")
        mark("push 3 refs")
        assert len(ok) == len(todo)
    elif op == "noop":
        assert not todo, f"{len(todo)} units are not up to date"
    if os.environ.get("FLOOR_TRACE"):
        print(f"  stdlib imports {1e3 * (T1 - T0):.1f}", file=sys.stderr)
        for (_, x), (n, y) in itertools.pairwise(marks):
            print(f"  {n:<22} {1e3 * (y - x):8.1f} ms", file=sys.stderr)
        print(f"  in-process total {1e3 * (marks[-1][1] - T0):.1f} ms", file=sys.stderr)
    return None


main()
