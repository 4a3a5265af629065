"""Order a deployment's stages and choose their jobs."""
