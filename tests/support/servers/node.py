"""Start Argo CD and a cluster with one node, and run a command: `python -m … CGROUP DIRECTORY COMMAND`.

This mounts over system directories, so it must run in the namespaces that `scripts/with-node` creates.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.environment import TOOLS
from tests.support.servers.argocd import argocd_servers, call
from tests.support.servers.image_registry import buildah_environment, started
from tests.support.servers.kube_api import CERTIFICATE, KubeApi, kube_api_server, running

IMAGE = "localhost:5000/busybox"

_PROGRAMS = TOOLS / "node"
_DIRECTORY = Path("/run/node")
_ADDRESS = "10.99.0.1"
_KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
"""The values that kubelet requires. They apply to the whole machine, so it reads them from substitute files."""
_MANAGER_FLAGS = (
    f"--service-account-private-key-file=sa.key --root-ca-file={CERTIFICATE} --flex-volume-plugin-dir=/var/lib/volumes"
)
_NETWORK = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.98.0.0/24"}}],
}
_CONTAINERD = f"""\
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{IMAGE}"
restrict_oom_score_adj = true  # Pods get no priority over the machine's other processes.
cni = {{bin_dir = "{_PROGRAMS}", conf_dir = "{_DIRECTORY}/cni"}}
"""
_KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "cgroupfs",
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "failSwapOn": False,
    "makeIPTablesUtilChains": False,
    "resolvConf": "",
    "volumePluginDir": "/var/lib/volumes",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "localStorageCapacityIsolation": False,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
}


def main(cgroup: str, directory: str, *command: str) -> int:
    _isolate()
    tempfile.tempdir = str(_DIRECTORY)  # It is removed even if this process is killed.
    _push_image()
    with (
        kube_api_server(_DIRECTORY, has_node=True) as api,
        argocd_servers(_DIRECTORY, api, _MANAGER_FLAGS),
        _node(api, cgroup),
    ):
        os.chdir(directory)
        return call(list(command), _DIRECTORY, api)


def _isolate() -> None:
    """Replace the fixed paths that kubelet and containerd write to, and give the node a name and an address."""
    assert os.getppid() == 1, "run this with scripts/with-node"
    for path in ("/run", "/var/lib", "/var/log"):
        _run("mount", "-n", "-t", "tmpfs", "tmpfs", path)
    _run("mount", "-n", "--make-rshared", "/var/lib")
    _DIRECTORY.mkdir()
    for name, value in _KERNEL_SETTINGS.items():
        substitute = _DIRECTORY / name.replace("/", ".")
        substitute.write_text(f"{value}\n")
        _run("mount", "-n", "--bind", substitute, f"/proc/sys/{name}")
    for command in ("hostname node", "ip link set lo up", f"ip address add {_ADDRESS}/32 dev lo"):
        _run(_PROGRAMS / "busybox", *command.split())


def _push_image() -> None:
    """Start the registry and push `IMAGE`, which also serves as the Pods' sandbox."""
    started(_DIRECTORY / "registry", port=5000)
    context = _DIRECTORY / "image"
    (context / "bin").mkdir(parents=True)
    shutil.copy(_PROGRAMS / "busybox", context / "bin")
    _run(context / "bin/busybox", "--install", context / "bin")
    (context / "Dockerfile").write_text('FROM scratch\nCOPY bin /bin\nCMD ["/bin/sleep", "inf"]\n')
    # buildah would otherwise create a lock file in /etc.
    settings = _DIRECTORY / "containers.conf"
    settings.write_text(f'[network]\nnetwork_config_dir = "{_DIRECTORY}/networks"\n')
    variables = buildah_environment() | {"CONTAINERS_CONF": str(settings)}
    _run("buildah", "build", "--quiet", "--tag", IMAGE, context, **variables)
    _run("buildah", "push", "--quiet", "--tls-verify=false", IMAGE, **variables)


@contextmanager
def _node(api: KubeApi, cgroup: str) -> Iterator[None]:
    (_DIRECTORY / "cni").mkdir()
    (_DIRECTORY / "cni/pods.conflist").write_text(json.dumps(_NETWORK))
    (_DIRECTORY / "containerd.toml").write_text(_CONTAINERD)
    (_DIRECTORY / "kubelet.json").write_text(json.dumps(_KUBELET | {"cgroupRoot": f"/{cgroup}"}))
    servers = {
        TOOLS / "docker/containerd": "--config=containerd.toml",
        _PROGRAMS / "kube-scheduler": "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false",
        _PROGRAMS / "kubelet": f"--kubeconfig=kubeconfig --config=kubelet.json --node-ip={_ADDRESS}",
    }
    environ = {"PATH": f"{TOOLS}/docker:/usr/sbin:/usr/bin:/sbin:/bin"}
    with ExitStack() as stack:
        for program, flags in servers.items():
            stack.enter_context(running([program, *flags.split()], _DIRECTORY / f"{program.name}.log", environ))
        try:
            api.wait_for("/api/v1/nodes/node")
            kubeconfig = f"--kubeconfig={_DIRECTORY}/kubeconfig"
            _run("kubectl", kubeconfig, "wait", "node/node", "--for=condition=Ready", "--timeout=2m")
        except TimeoutError, subprocess.CalledProcessError:
            subprocess.run(["tail", "-n5", "containerd.log", "kubelet.log"], cwd=_DIRECTORY, stdout=sys.stderr)
            sys.exit("error: This machine cannot run a Kubernetes node: kubelet did not become ready.")
        yield


def _run(*command: str | Path, **variables: str) -> None:
    subprocess.run(command, env=os.environ | variables, stdout=subprocess.DEVNULL, check=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
