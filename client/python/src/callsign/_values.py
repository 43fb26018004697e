"""The requests for values, and the writes that a lock or a leadership guards."""

import re

from ._activity import Scope
from ._errors import Error, LockLost
from ._model import Guard, RemoveValue, SetValue, Value, ValuePage, member, parse_value
from ._requests import check_cursor, check_data, check_name, read_options
from ._system import new_key
from ._transport import Request, Response

_PATH = "/api/values"
_ETAG = re.compile(r'(?:W/)?"([0-9]+)["-]')  # a proxy may turn "7" into W/"7" or "7-gzip"


def get(env_id: int, key: str, stale: bool) -> Request[Value]:
    def parse(response: Response) -> Value:
        media_type = response.headers.get("Content-Type", "").partition(";")[0]
        tag = _ETAG.match(response.headers.get("Etag", ""))
        if media_type != "application/octet-stream" or tag is None:
            raise ValueError("not a value")
        return Value(key, response.data, int(tag[1]))

    query = {"env_id": env_id, "key": check_name(key), **read_options(stale, False)}
    return Request("GET", _PATH, parse, query)


def change(env_id: int, op: SetValue | RemoveValue, guard: Guard | None = None) -> Request[int]:
    """The result is the revision of the new or of the removed value."""

    def parse(response: Response) -> int:
        if member(response.body, "key", str) != op.key:
            raise ValueError("the value of another key")
        return member(response.body, "revision", int)

    query = {"env_id": env_id, "key": check_name(op.key)}
    if guard is not None:
        query.update(lock=guard.name, token=guard.token)
    headers = {} if op.if_revision is None else {"If-Match": f'"{op.if_revision}"'}
    method, data = "DELETE", None
    if isinstance(op, SetValue):
        method, data = "PUT", check_data(op.data)
        if op.if_absent:
            headers["If-None-Match"] = "*"
    return Request(method, _PATH, parse, query, headers=headers, key=new_key(), data=data,
                   guards=[guard] if guard else [])


def page(
    env_id: int, prefix: str, cursor: str | None, *, limit: int, keys_only: bool, stale: bool
) -> Request[ValuePage]:
    def parse(response: Response) -> ValuePage:
        items = member(response.body, "values", list)
        has_next = response.body.get("next") is not None
        return ValuePage(
            keys=tuple(member(item, "key", str) for item in items),
            sizes=tuple(member(item, "size", int) for item in items),
            revisions=tuple(member(item, "revision", int) for item in items),
            values=() if keys_only else tuple(map(parse_value, items)),
            revision=member(response.body, "revision", int),
            next=check_cursor(member(response.body, "next", str) if has_next else None, cursor),
        )

    query = {"env_id": env_id, "prefix": check_name(prefix) if prefix else None,
             "limit": limit, "cursor": cursor, "keys_only": "true" if keys_only else None,
             **read_options(stale, False)}
    return Request("GET", _PATH, parse, query)


class GuardedWrites:
    """The writes of a holder. The cluster applies them only while it still has its name."""

    _scope: Scope
    _loss_type: type[Error] = LockLost

    @property
    def guard(self) -> Guard:
        """The operation that guards a batch."""
        raise NotImplementedError

    async def set_value(
        self, key: str, data: bytes, *, if_absent: bool = False, if_revision: int | None = None
    ) -> int:
        """As that of the client, but a former holder gets `LockLost` or `LeadershipLost`."""
        return await self._change(SetValue(key, data, if_absent=if_absent, if_revision=if_revision))

    async def remove_value(self, key: str, *, if_revision: int | None = None) -> None:
        """As that of the client, but a former holder gets `LockLost` or `LeadershipLost`."""
        await self._change(RemoveValue(key, if_revision=if_revision))

    async def _change(self, op: SetValue | RemoveValue) -> int:
        try:
            return await self._scope.send(change(self._scope.env_id, op, self.guard))
        except LockLost as error:
            raise self._loss_type(error.code, error.message) from None
