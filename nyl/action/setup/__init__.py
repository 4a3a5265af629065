"""Check a repository's settings and its generated workflows."""
