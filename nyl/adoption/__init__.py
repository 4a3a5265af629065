"""`nyl discover`: generate nyl's files from the deployments that a repository already has.

Start at `terraform/discover.py`, which turns a root module such as `envs/prod/app` into a unit, or at
`argocd/discover.py`, which turns an Argo CD Application into a Release. Both work in memory, and write files only with
`--write`. `cli/discover.py` calls them and prints the result. No other command imports this package.
"""
