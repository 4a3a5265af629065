"""Give publications their source projects, and find out who owns a published tree.

Start at `publications.py`.
"""
