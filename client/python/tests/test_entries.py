"""Entries and events that were built without their constructors equal the usual ones."""

import dataclasses
import pickle

import pytest

from callsign import Entry, Event
from callsign._entries import parse_entry, put_events

LISTED = {"name": "a", "node_id": 2**64 - 1, "process_id": 2, "revision": 3, "env_id": 1}
ENTRY = Entry("a", 2**64 - 1, 2, 3)


@pytest.mark.parametrize(("built", "usual"), [
    (parse_entry(LISTED), ENTRY),
    (put_events([ENTRY])[0], Event("put", 3, ENTRY)),
])
def test_object_is_a_frozen_dataclass(built, usual):
    assert built == usual == pickle.loads(pickle.dumps(built)) and hash(built) == hash(usual)
    assert dataclasses.asdict(built) == dataclasses.asdict(usual)
    with pytest.raises(dataclasses.FrozenInstanceError):
        built.revision = 4


@pytest.mark.parametrize("wrong", [{"name": 1}, {"node_id": True}, {"revision": "3"}, {"node": 1}])
def test_invalid_entry(wrong):
    with pytest.raises(ValueError):
        parse_entry(LISTED | wrong)
