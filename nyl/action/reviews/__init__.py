"""Find the merged pull requests and the plans that they showed."""
