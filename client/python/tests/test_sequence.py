"""What tests/conformance cannot show about sequence numbers."""

import asyncio

from callsign._sequence import Sequence


def test_cancelled_change_is_overtaken_before_its_task_ends():
    async def main():
        sequence, numbers = Sequence(), asyncio.Queue()

        async def change():
            numbers.put_nowait(sequence.begin(0))
            try:
                await asyncio.Event().wait()
            finally:
                sequence.end(settled=False)

        task = asyncio.create_task(change())
        number = await numbers.get()
        assert sequence.begin(0) == number
        sequence.end(settled=True)
        task.cancel()
        assert sequence.begin(0) > number

    asyncio.run(main())
