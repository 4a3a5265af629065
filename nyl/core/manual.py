"""Sections of the manual that messages refer to."""

MAKEFILES = "docs/getting-started/adopting.md#if-a-makefile-or-script-runs-terraform"
MOVE_OR_REWRITE = "docs/operations/move-or-rewrite.md"
REJECTED_STATE = "docs/guide/terraform-problems.md#the-backend-rejected-terraforms-state"
OUTAGE = "docs/operations/outage.md"
OUTAGE_OF_PUBLICATIONS = f"{OUTAGE}#kubernetes"
PROTECT_PRODUCTION = "docs/integrations/github.md#protect-production"
TREE_DIFFS = "docs/kubernetes/publishing.md#post-the-diff-on-a-pull-request"
VARYING_PLANS = "docs/guide/approvals.md#a-plan-that-differs-each-time"

IF_REWRITTEN = f"; if the history was purged of a secret, do not restore the commit, but see {MOVE_OR_REWRITE}"
"""Ends a fix that asks for a missing commit, because pushing that commit would publish the secret again."""
