"""Chooses the endpoint for sessions and watches, so that clients spread over the near replicas."""

import math

from ._system import between, now, shuffled

_NEAR = 0.02  # a difference in response time that does not matter
_SAMPLES_MIN = 3  # responses of the home, before it can count as distant


class Home:
    """`index` is the home. `current` is the endpoint in use, which differs after a failure."""

    def __init__(self, count: int) -> None:
        self._ring = shuffled(range(count))
        self.index = self.current = self._ring[0]
        self._fastest = [math.inf] * count
        self._samples = 0
        self._next_survey = _SAMPLES_MIN
        self._to_survey: list[int] = []
        self._return_at: float | None = None

    def order(self) -> list[int]:
        """Returns all endpoints in the order in which to try them."""
        place = self._ring.index(self.current)
        others = self._ring[place + 1:] + self._ring[:place]
        return [self.current, *sorted(others, key=self._is_distant)]

    def take_trial(self, ttl: float) -> int:
        """Returns the endpoint for a heartbeat that has time to try another one."""
        if self.current == self.index:
            self._return_at = None
            if self._to_survey:
                return self._to_survey.pop()
        elif self._return_at is None:
            self._return_at = now() + between(ttl, 2 * ttl)
        elif now() >= self._return_at:
            self._return_at = None
            return self.index
        return self.current

    def note_failure(self, index: int) -> None:
        if index == self.current and len(self._ring) > 1:
            self.current = self.order()[1]

    def note_response(self, index: int, seconds: float) -> None:
        """Takes the time of a heartbeat. Other requests differ too much to be compared."""
        self._fastest[index] = min(self._fastest[index], seconds)
        if index == self.index:
            self.current = index
            self._samples += 1
        if self._samples >= _SAMPLES_MIN and self._is_distant(self.index):
            near = [other for other in self._ring if not self._is_distant(other)]
            self.index = shuffled(near)[0]
            self.current = self.index
            self._samples, self._next_survey, self._to_survey = 0, _SAMPLES_MIN, []
        elif self._samples >= self._next_survey and self._fastest[self.index] > _NEAR:
            self._next_survey *= 3
            self._to_survey = [other for other in self._ring if other != self.index]

    def _is_distant(self, index: int) -> bool:
        return 2 * min(self._fastest) + _NEAR < self._fastest[index] < math.inf
