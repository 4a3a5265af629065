"""Choose the pipelines that a run includes."""
