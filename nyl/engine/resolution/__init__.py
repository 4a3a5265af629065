"""Decide which units are out of date, and whether the source commit may be deployed."""

from nyl._moved import offer_released_names

offer_released_names(__name__)
