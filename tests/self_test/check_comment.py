"""Fail unless the pull request has one self-test comment, which shows a report: `check_comment.py REPORT`.

The action's own step passes even if it cannot comment. This script runs on the runner's Python, without nyl.
"""

import json
import os
import sys
from itertools import count
from pathlib import Path
from urllib.request import Request, urlopen

MARKER = "<!-- nyl:comment v1 key=self-test -->"


def get(path):
    url = f"{os.environ['GITHUB_API_URL']}/repos/{os.environ['GITHUB_REPOSITORY']}/{path}"
    headers = {"Authorization": f"Bearer {os.environ['GITHUB_TOKEN']}", "Accept": "application/vnd.github+json"}
    with urlopen(Request(url, headers=headers), timeout=30) as response:
        return json.load(response)


def comments(number):
    for page in count(1):
        listed = get(f"issues/{number}/comments?per_page=100&page={page}")
        if not listed:
            return
        yield from (comment["body"] for comment in listed)


def main(report):
    pull = json.loads(Path(os.environ["GITHUB_EVENT_PATH"]).read_bytes())["pull_request"]
    bodies = [body for body in comments(pull["number"]) if body.startswith(MARKER)]
    if get(f"pulls/{pull['number']}")["head"]["sha"] != pull["head"]["sha"]:
        print("::notice::The comment was not checked, because the pull request has a newer commit.")
        return
    if len(bodies) != 1:
        sys.exit(f"::error::Expected one comment, but found {len(bodies)}. See the previous step's log.")
    if report.read_text(encoding="utf-8").strip() not in bodies[0]:
        sys.exit("::error::The comment does not show this plan. See the previous step's log.")
    print("The comment shows this plan.")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
