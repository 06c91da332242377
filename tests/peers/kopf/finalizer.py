"""Makes kopf add its finalizer to each Cache, which exposes a bug of kopf itself.

kopf repeats the finalizer's patch after a lost response, and gets 422 because the patch tests the resource version. It
keeps the patch for the next event, and runs no handler while it has one. By then the patch changes nothing, so no
further event follows, and the Cache is never handled.
"""

from typing import Any

import kopf


@kopf.on.delete("example.com", "v1", "caches")
def log_deletion(logger: kopf.Logger, **_: Any) -> None:
    logger.info("The Cache is deleted.")
