"""Git repositories, object access, checkouts, fetches and pushes.

nyl starts Git directly for the project's own repository, because GitPython is slow to import. GitPython manages the
cache of all other repositories, in `remote/mirrors.py`.
"""
