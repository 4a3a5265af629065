"""Open the project, its remotes and its source commits.

Start at `workspace.py`. `sources.py` chooses the commit that an environment deploys.
"""
