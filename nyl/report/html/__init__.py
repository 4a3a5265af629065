"""The self-contained status page."""
