"""A load test in Python. It runs with Hyperscale, and unchanged with Locust.

hyperscale target    # a server to try it on
hyperscale run locustfile.py --vus 20 --duration 30s --threshold 'latency.p95 < 300ms'
"""

import random

from locust import HttpUser, between, task


class Visitor(HttpUser):
    host = "http://127.0.0.1:8080"
    wait_time = between(0.5, 1.5)

    @task(3)
    def browse(self) -> None:
        # One name for all pages, so that they share a row in the report.
        self.client.get("/", params={"page": random.randint(1, 100)}, name="/?page")

    @task
    def order(self) -> None:
        with self.client.post("/", json={"item": 7}, catch_response=True) as response:
            if response.status_code != 200:
                response.failure(f"expected status 200, got {response.status_code}")
