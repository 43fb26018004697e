"""Is registered during its lifespan: ADDRESS=HOST:PORT uvicorn --host HOST --port PORT asgi:app"""

import contextlib
import os
from collections.abc import AsyncIterator

from asgi_lookup import routes
from starlette.applications import Starlette

import callsign


@contextlib.asynccontextmanager
async def lifespan(app: Starlette) -> AsyncIterator[dict[str, callsign.AsyncClient]]:
    address = os.environ["ADDRESS"]
    async with callsign.AsyncClient() as client, client.session(address=address) as session:
        await session.put(f"web/{session.node_id}")
        yield {"callsign": client}  # request.state.callsign in handlers


app = Starlette(routes=routes, lifespan=lifespan)
