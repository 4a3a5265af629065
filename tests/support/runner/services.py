"""The server from which a job downloads actions and wheels, and to which the runner reports its results."""

import json
import re
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from packaging.utils import parse_wheel_filename
from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response

from tests.support.actions.files import SUMMARY_LIMIT
from tests.support.actions.steps import StepsRun
from tests.support.runner.archives import archive_of

_TIMESTAMP = re.compile(r"^\d{4}-\S+Z ", re.MULTILINE)


@dataclass
class ReportedJob(StepsRun):
    """What GitHub would receive about a job, after the runner has masked it."""

    conclusion: str = ""
    """succeeded, failed or canceled."""
    log: str = ""
    summary: str = ""
    annotations: list[dict[str, Any]] = field(default_factory=list)

    @property
    def failed(self) -> bool:
        """Whether the job failed or was cancelled."""
        return self.conclusion != "succeeded"

    @property
    def text(self) -> str:
        """The log."""
        return self.log


@dataclass
class Services:
    """Serves one job. The package index at `/simple` contains the directory `wheels`."""

    wheels: Path
    job: ReportedJob = field(default_factory=ReportedJob)
    address: str = ""

    def respond(self, request: Request) -> Response:
        """Answer a request of the runner, pip or uv."""
        body = request.get_data()
        match request.path.strip("/").split("/"):
            case [*_, "runnerresolve", "actions"]:
                return _json({"actions": dict(map(self._download, json.loads(body)["actions"]))})
            case ["archives", owner, name]:
                return Response(archive_of(f"{owner}/{name}"))
            case ["simple", project]:
                return Response(self._links(project), mimetype="text/html")
            case ["wheels", name]:
                return Response((self.wheels / name).read_bytes())
            case ["twirp", _, method] if method.endswith("SignedBlobURL"):
                url = f"{self.address}/blobs/{method}?signature=none"
                return _json({"logs_url": url, "summary_url": url, "soft_size_limit": SUMMARY_LIMIT})
            case ["twirp", *_]:
                return _json({"ok": True})
            case ["blobs", method]:
                self._append(method, body.decode("utf-8-sig"))
                return Response(status=201)
            case ["completejob"]:
                self._complete(json.loads(body))
                return _json({})
        return Response(status=404)

    def _download(self, action: Mapping[str, str]) -> tuple[str, dict[str, str]]:
        name = action["action"]
        ref = action["version"]
        resolved = {"resolved_name": name, "resolved_sha": ref, "tar_url": f"{self.address}/archives/{name}"}
        return f"{name}@{ref}", {"name": name, "version": ref, **resolved}

    def _links(self, project: str) -> str:
        names = [file.name for file in self.wheels.glob("*.whl") if parse_wheel_filename(file.name)[0] == project]
        return "".join(f'<a href="/wheels/{name}">{name}</a>' for name in names)

    def _append(self, method: str, text: str) -> None:
        if method.startswith("GetJobLogs"):
            self.job.log += _TIMESTAMP.sub("", text)
        elif method.startswith("GetStepSummary"):
            self.job.summary += text

    def _complete(self, result: Mapping[str, Any]) -> None:
        self.job.conclusion = result["conclusion"]
        self.job.outputs = {name: output.get("value", "") for name, output in result.get("outputs", {}).items()}
        for part in (*result.get("stepResults", []), result):
            self.job.annotations += part.get("annotations", [])


@contextmanager
def serve_job(wheels: Path) -> Iterator[Services]:
    """Start the services of one job on loopback."""
    services = Services(wheels)
    with make_server("127.0.0.1", 0, Request.application(services.respond), threaded=True) as server:
        services.address = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield services
        finally:
            server.shutdown()


def _json(value: object) -> Response:
    return Response(json.dumps(value), mimetype="application/json")
