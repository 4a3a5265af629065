"""Read the job summaries on the simulated GitHub, and start the workflows that they advise."""

import re

STEP = re.compile(r"\[`([\w-]+)`\]\(\S+\) workflow(?: from the branch `(\w+)`)? with ((?:(?:, )?`\w+: [^`]+`)+)")


def summary(github):
    return "".join(step.summary for step in github.jobs[-1].steps)


def follow(github, text, opening):
    """Start the workflows of the paragraph that contains `opening`, and return whether the last one passed."""
    [paragraph] = [line for line in text.splitlines() if opening in line and "Fix:" not in line]
    first_job = len(github.jobs)
    results = []
    for workflow, branch, inputs in STEP.findall(paragraph.replace("<text>", "rollback")):
        results.append(github.dispatch(workflow, branch or "main", **dict(re.findall(r"`(\w+): ([^`]+)`", inputs))))
    reports = "".join(step.summary for job in github.jobs[first_job:] for step in job.steps)
    assert not re.search("nyl-approve|nyl-reconcile", re.sub("merge a fix and then run .*", "", reports)), reports
    assert all(results[:-1]), reports
    return results[-1]


def printed_digests(github):
    """Return the value for `digests` in the last job's instructions."""
    inline, fenced = re.findall(r"`digests: ([^`]+)`|set `digests` to:\s+```\w*\n(.+)", summary(github))[-1]
    return inline or fenced


def next_inputs(github):
    return dict(re.findall(r"(?m)^    (\S+): (.+)", summary(github).partition("This run changed nothing")[2]))


def plan_summary(github):
    return "".join(step.summary for step in github.jobs[-2].steps)
