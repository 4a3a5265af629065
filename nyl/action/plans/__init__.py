"""Choose and explain a workflow's plans."""
