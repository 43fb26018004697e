"""Chooses the endpoint for sessions and watches, so that clients spread over the near replicas."""

import math

from ._members import Endpoint, Roster
from ._system import between, now, shuffled

_NEAR = 0.02  # a difference in response time that does not matter
_SAMPLES_MIN = 3  # responses of the home, before it can count as distant


class Home:
    """`endpoint` is the home. `current` is the one in use, which differs after a failure."""

    def __init__(self, roster: Roster) -> None:
        self._roster = roster
        self._ring = shuffled(roster.endpoints)
        self._fastest = dict.fromkeys(roster.homes, math.inf)
        self._to_survey: list[Endpoint] = []
        self._return_at: float | None = None
        self._draw()
        self.current: Endpoint = self.endpoint

    def follow(self, roster: Roster) -> None:
        """Adapts to other endpoints. The home and the one in use stay if they can."""
        have_left = roster.former - self._roster.former
        self._roster = roster
        self._ring = shuffled(roster.endpoints)
        self._fastest = {one: self._fastest.get(one, math.inf) for one in roster.homes}
        self._to_survey = [one for one in self._to_survey if one in roster.homes]
        if self.endpoint not in roster.homes:
            self._draw()
        if self.current not in self._ring or self.current in have_left:
            self.current = self.endpoint

    def order(self) -> list[Endpoint]:
        """Returns all endpoints in the order in which to try them."""
        place = self._ring.index(self.current)
        others = self._ring[place + 1:] + self._ring[:place]
        others.sort(key=lambda other: (self._roster.rank(other), self._is_distant(other)))
        return [self.current, *others]

    def take_trial(self, ttl: float) -> Endpoint:
        """Returns the endpoint for a heartbeat that has time to try another one."""
        if self.current == self.endpoint:
            self._return_at = None
            if self._to_survey:
                return self._to_survey.pop()
        elif self._return_at is None:
            self._return_at = now() + between(ttl, 2 * ttl)
        elif now() >= self._return_at:
            self._return_at = None
            return self.endpoint
        return self.current

    def note_failure(self, endpoint: Endpoint) -> None:
        if endpoint == self.current and len(self._ring) > 1:
            self.current = self.order()[1]

    def note_response(self, endpoint: Endpoint, seconds: float) -> None:
        """Takes the time of a heartbeat. Other requests differ too much to be compared."""
        if endpoint not in self._fastest:
            return
        self._fastest[endpoint] = min(self._fastest[endpoint], seconds)
        if endpoint == self.endpoint:
            self.current = endpoint
            self._samples += 1
        if self._samples >= _SAMPLES_MIN and self._is_distant(self.endpoint):
            self._draw()
            self.current = self.endpoint
        elif self._samples >= self._next_survey and self._fastest[self.endpoint] > _NEAR:
            self._next_survey *= 3
            self._to_survey = [other for other in self._fastest if other != self.endpoint]

    def _draw(self) -> None:
        near = [one for one in self._roster.homes if not self._is_distant(one)]
        self.endpoint: Endpoint = shuffled(near)[0]
        self._samples: int = 0
        self._next_survey: int = _SAMPLES_MIN
        self._to_survey = []

    def _is_distant(self, endpoint: Endpoint) -> bool:
        limit = 2 * min(self._fastest.values()) + _NEAR
        return limit < self._fastest.get(endpoint, math.inf) < math.inf
