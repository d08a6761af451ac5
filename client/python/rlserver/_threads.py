"""Work in threads of its own. In a pool, it would wait for the application's work, such as hashing passwords."""

import threading
from collections.abc import Callable


def in_thread(work: Callable[..., None], *args: object) -> None:
    threading.Thread(target=work, args=args, name="rlserver", daemon=True).start()
