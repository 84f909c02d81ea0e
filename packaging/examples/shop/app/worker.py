"""Ships new orders."""

import time

from database import execute

while True:
    for (number,) in execute("UPDATE orders SET state = 'shipped' WHERE state = 'new' RETURNING id"):
        print(f"Shipped order {number}", flush=True)
    time.sleep(2)
