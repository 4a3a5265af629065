"""Infer how a repository deploys its root modules: in which environments, and with which arguments."""
