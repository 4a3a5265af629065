"""A shortened plan keeps the edited lines of its long values."""

import pytest

from nyl.core import system
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport
from nyl.report.markdown.comment import COMMENT_LIMIT, markdown_text
from nyl.report.markdown.plan_text import shorten_heredocs
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_approvals import WaitingUnit, with_plans
from tests.units.terraform.modules import LOCAL, Module

MODULE = """
locals { text = file("values.yaml") }
resource "terraform_data" "attribute" { input = local.text }
resource "terraform_data" "list" { input = { values = [file("defaults.yaml"), local.text] } }
resource "terraform_data" "map" { input = tomap({ "a b" = local.text }) }
resource "terraform_data" "json" { input = jsonencode({ script = local.text }) }
resource "terraform_data" "replaced" { triggers_replace = local.text }
output "text" { value = local.text }
"""


def heredoc(length, edit="", opening="~ values = <<-EOT", closing="EOT"):
    lines = [f"            - name: item-{index}" for index in range(length)]
    if edit:
        lines.insert(length * 3 // 4, f"          + {edit}")
    return "\n".join([f"      {opening}", *lines, f"        {closing}\n"])


def plan(*values):
    return f'  ~ resource "helm_release" "app" {{\n{"".join(values)}    }}\n'


def commented(**environments):
    sections = []
    for name, plans in environments.items():
        units = (UnitReport(f"u{n}", "OpenTofu", Action.EXECUTE, changes=text) for n, text in enumerate(plans))
        sections.append(EnvironmentReport(name, tuple(units)))
    text = markdown_text(Report(ReportKind.PLAN, tuple(sections)), MarkdownContext())
    assert len(text.encode()) <= COMMENT_LIMIT
    return text


def test_a_value_that_fits_stays_whole():
    assert commented(dev=[plan(heredoc(54, "replicas: 0"))]).count("item-") == 54


@pytest.mark.parametrize("opening", ["~ values = <<-EOT", "~ <<-EOT", "~ values = <<-EOT # forces replacement"])
def test_a_value_that_does_not_fit_keeps_its_edit_with_context(opening):
    text = commented(dev=[plan(heredoc(4000, "replicas: 0", opening))])
    assert "# (2990 unchanged lines hidden)\n            - name: item-2995\n" in text
    assert "item-2999\n+           replicas: 0\n" in text
    assert "This report is truncated" in text


@pytest.mark.parametrize("opening", ["+ values = <<-EOT", "+ <<-EOT", "~ values = 1 -> <<-EOT"])
def test_a_new_value_is_never_folded(opening):
    text = plan(heredoc(100, opening=opening))
    assert shorten_heredocs(text, 0) == text


def test_a_long_edit_is_never_folded():
    assert shorten_heredocs(plan(heredoc(100, "\n          + ".join(["added"] * 50))), 0).count("added") == 50


@pytest.mark.parametrize("form", [{"opening": "- old = <<-EOT"}, {"closing": "EOT -> (known after apply)"}])
def test_an_old_value_is_folded_only_if_hiding_unchanged_lines_is_not_enough(form):
    text = plan(heredoc(100, **form), heredoc(100, "replicas: 0"))
    assert "old lines" not in shorten_heredocs(text, len(text) - 1)
    assert "# (90 old lines hidden)" in shorten_heredocs(text, len(text) // 2)


@pytest.mark.parametrize("text", [heredoc(100, "a"), plan(heredoc(100, "a", closing=""))], ids=["script", "truncated"])
def test_other_text_is_not_folded(text):
    assert shorten_heredocs(text, 0) == text


@pytest.mark.parametrize(("count", "length"), [(4, 1800), (30, 300)])
def test_units_that_share_a_comment_all_keep_their_edits(monkeypatch, count, length):
    monkeypatch.setattr(system, "MEMORY_LIMIT", 0)
    spool = system.Spool()
    plans = [spool.store(plan(heredoc(length, f"replicas: {n}"))) for n in range(count)]
    assert commented(dev=plans).count("replicas: ") == count


def test_each_environment_keeps_its_own_edit():
    text = commented(dev=[plan(heredoc(4000, "replicas: 1"))], prod=[plan(heredoc(3000, "replicas: 9"))])
    assert ("replicas: 1" in text, "replicas: 9" in text) == (True, True)


def test_plans_that_await_approval_keep_their_edits():
    units = [WaitingUnit(name, "sha256:0", plan(heredoc(4000, "replicas: 0"))) for name in "ab"]
    assert with_plans("", units, COMMENT_LIMIT).count("replicas: 0") == 2


@pytest.mark.tools
@pytest.mark.parametrize("program", ["terraform", "tofu"])
@pytest.mark.parametrize("length", [pytest.param(54, marks=pytest.mark.long), 400])
def test_every_edit_in_a_real_plan_is_shown(tmp_path, program, length):
    module = Module(tmp_path, program)
    module.write(LOCAL + MODULE)
    items = "".join(f"- name: item-{index}\n" for index in range(length // 2))
    module.write(items * 2, "infra/db/defaults.yaml")
    module.write(f"{items}\nEOT\nreplicas: 3\n{items}", "infra/db/values.yaml")
    module.applied()
    module.write(f"{items}\nEOT\nreplicas: 0\n{items}", "infra/db/values.yaml")
    text = commented(dev=[module.planned().text])
    assert text.count("replicas: 0") == 6
    assert ("lines hidden" in text) is (length > 54)
