"""Scripts see the local time of each date, whatever the season in which they run."""

from __future__ import annotations

import calendar
import os
import sys
import time
from unittest import mock

from .case import Case

# These forms need no database of time zones.
NEW_YORK = "EST5EDT,M3.2.0,M11.1.0"
SYDNEY = "AEST-10AEDT,M10.1.0,M4.1.0/3"
INDIA = "IST-5:30"


def offset_changes(times: range) -> list[str]:
    """Lists the times at which the offset from UTC changes, with the new offset as JavaScript counts it."""
    changes = []
    previous = None
    for seconds in times:
        offset = (seconds - calendar.timegm(time.localtime(seconds))) // 60
        if offset != previous:
            changes.append(f"/{seconds}/{offset}")
        previous = offset
    return changes


class Dates(Case):
    def use_zone(self, zone: str) -> None:
        if sys.platform == "win32":
            self.skipTest("Windows has one time zone for all processes")
        else:
            self.variables["TZ"] = zone  # Wine reads it too.
            variables = mock.patch.dict(os.environ, TZ=zone)
            variables.start()
            time.tzset()
            self.addCleanup(time.tzset)
            self.addCleanup(variables.stop)

    def assert_offsets_match_python(self, years_ahead: int = 0) -> None:
        # Python for Windows knows only this year's rules. The first and last days can belong to other years.
        start = calendar.timegm((time.gmtime().tm_year + years_ahead, 1, 2, 0, 0, 0))
        times = range(start, start + 363 * 24 * 3600, 3600)
        script = self.write(
            "dates.js",
            f"""
            import http from 'k6/http';

            export default function () {{
              let previous;
              for (let seconds = {times.start}; seconds < {times.stop}; seconds += {times.step}) {{
                const offset = new Date(seconds * 1000).getTimezoneOffset();
                if (offset !== previous) http.post(['{self.target.url}', seconds, offset].join('/'), '');
                previous = offset;
              }}
            }}
            """,
        )

        self.hyperscale("k6", "run", script)

        self.assertEqual(self.target.paths, offset_changes(times))

    def test_dates_follow_the_time_zone_of_this_machine(self) -> None:
        self.assert_offsets_match_python()

    def test_daylight_saving_time_begins_and_ends_at_the_right_hour(self) -> None:
        self.use_zone(NEW_YORK)
        self.assert_offsets_match_python()

    def test_daylight_saving_time_can_span_the_new_year(self) -> None:
        self.use_zone(SYDNEY)
        self.assert_offsets_match_python()

    def test_an_offset_can_be_a_fraction_of_an_hour(self) -> None:
        self.use_zone(INDIA)
        self.assert_offsets_match_python()

    def test_the_latest_rules_apply_to_a_distant_year(self) -> None:
        self.use_zone(NEW_YORK)
        self.assert_offsets_match_python(years_ahead=500)

    def test_local_times_around_a_change_of_the_clocks_are_converted_as_ecmascript_says(self) -> None:
        self.use_zone(NEW_YORK)
        script = self.write(
            "local.js",
            f"""
            import http from 'k6/http';

            export default function () {{
              for (const day of ['2026-03-08', '2026-11-01']) {{
                const hours = [0, 1, 2, 3, 4].map((hour) => new Date(day + 'T0' + hour + ':30').getUTCHours());
                http.post(['{self.target.url}', ...hours].join('/'), '');
              }}
            }}
            """,
        )

        self.hyperscale("k6", "run", script)

        # The first day skips 2:30, and the second repeats 1:30. Both get the offset from before the change.
        self.assertEqual(self.target.paths, ["/5/6/7/7/8", "/4/5/7/8/9"])
