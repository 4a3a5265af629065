"""Schedule units, check their claims and approvals, and call their drivers."""
