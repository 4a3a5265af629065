"""Choose a step's outcome and compose its comment."""
