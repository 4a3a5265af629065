"""Facts about an execution that follow from the nyl version in its receipt.

A receipt lasts until its unit runs again, so a state can have receipts of every release. Rules call these functions
instead of comparing version numbers.
"""

from nyl.state.model.documents import Receipt


def allowed_empty_secrets(receipt: Receipt) -> bool:
    """Return whether the unit may have received an empty secret without `env.allowEmptySecrets`."""
    return receipt.nyl_version == "0.1.0"


def may_have_lacked_attributes(receipt: Receipt) -> bool:
    """Return whether the unit's checkout could lack a .gitattributes file.

    Its input files may then have had other content than in a clone, although they have not changed in Git.
    """
    return receipt.nyl_version in ("0.1.0", "0.2.0")


def records_output_changes(receipt: Receipt) -> bool:
    """Return whether `outputs_run` and `outputs_changed_at` show if the execution changed an output."""
    return receipt.nyl_version not in ("0.1.0", "0.2.0", "0.3.0", "0.4.0")
