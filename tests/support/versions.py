"""The released versions and their commits. Scripts and tests use this table, so they work in a clone without tags."""

COMMITS = {
    # Two releases have the version 0.1.0.
    "0.1.0+4db1baa": "4db1baaa82c685b69c229a0621c1928935045788",
    "0.1.0+fc6d777": "fc6d7773934070d361a8fec370b2a42ac75c125b",
    "0.2.0": "4866eef81d41c4079c36e566f7a2ca7f9389e9dc",
    "0.3.0": "34871043096110e474c07345448fd469cfee8c25",
    "0.4.0": "4d25f60cc0c2606c33c4937c61fedc862fa71115",
    "0.5.0": "038d88e245207bce3e7b3065ae22dc652b5985e4",
    "0.6.0": "abf23e586d64f86b7c8a975161dee46962bff1d5",
    "0.7.0": "bd77ceab60bea8546d4a9aa6242730d9909b3506",
    "0.8.0": "9d59b77ea84a7872beb39a56c802f4b29e452130",
    "0.9.0": "9d95a52ca5dbc381edc0bdb5c9984efbb8545bbe",
    "0.10.0": "0b846fe749143d908ca68ac192d8c8f122835225",
    "0.11.0": "bcd2184883224fd3bf40a36eae4b269e96977b94",
    "0.12.0": "2854bf99197018bb39cfd106a36d39621d7396b4",
    "0.13.0": "2c7517cd30181dedd9ea5e16b779a082668530d5",
    "0.14.0": "508547c4b05ca8012ff313610a9f240225077cf7",
    "0.15.0": "1c20192c717511f64f9f32372ab88fbc0cebdd32",
}
RELEASES = tuple(COMMITS)
"""The versions, oldest first."""

RELEASE_CONSTRAINT = "GitPython<3.3"
"""With a newer GitPython, the releases up to 0.13.0 cannot open a second repository."""


def revision_of(name: str) -> str:
    """Return the commit of a released version. Any other name is already a Git revision."""
    return COMMITS.get(name, name)
