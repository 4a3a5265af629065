"""A stored promotion, for tests that need no pipeline."""

from nyl.state.model.promotions import PromotedState, PromotedValue, PromotionEvidence, PromotionRecord, ValueProducer


def promoted(commit: str, image: str = "a", *, rollback: bool = False) -> PromotionRecord:
    """Return the first record of the path `p`, with one value."""
    values = {"image": PromotedValue(image, {}, ValueProducer("build", "uid"), "key")}
    state = PromotedState("dev", "run", f"state-{image}", "observed")
    return PromotionRecord("p", 1, state, commit, values, PromotionEvidence("published", ()), (), rollback, {})
