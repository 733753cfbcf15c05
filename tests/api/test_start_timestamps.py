"""Start timestamps of remote_write 2.0 are stored, used by queries if a setting says so, and kept after a restart."""
import unittest

from importing import ImportCase
from tidemark import V2, Tidemark, field_varint, histogram, v2_request

C = {"__name__": "c_total", "job": "a", "instance": "i"}
H = {"__name__": "h", "job": "a", "instance": "i"}
D = {"__name__": "d_total"}
BODY = v2_request(
    [
        # A reset at 70 s that the values do not show, then a sample without a start timestamp.
        (C, [(60000, 10.0, 1000), (120000, 20.0, 70000), (180000, 30.0)], [], None),
        (
            H,
            [],
            [],
            None,
            histogram(60000, 4, 4.0, positive=[(0, [4])]) + field_varint(17, 1000),
            histogram(120000, 6, 6.0, positive=[(0, [6])]) + field_varint(17, 70000),
        ),
        # Deltas: each starts at the end of the previous one.
        (D, [(60000 * i, 5.0, 60000 * (i - 1)) for i in range(1, 100)], [], None),
    ]
)


class Starts(unittest.TestCase):
    def value(self, tide, query, at):
        found = tide.query(query, at)
        self.assertEqual(len(found), 1, (query, found))
        return found[0]["value"][1] if "value" in found[0] else found[0]["histogram"][1]["count"]

    def check(self, tide):
        for query, at, expected in (
            ("start_timestamp(c_total)", 60, "1"),
            ("start_timestamp(c_total)", 120, "70"),
            ("start_timestamp(c_total)", 180, "0"),
            ("resets(c_total[3m])", 180, "1"),
            ("round(increase(c_total[2m]))", 130, "33"),
            ("irate(c_total[2m])", 120, "0.3333333333333333"),
            ("start_timestamp(h)", 60, "1"),
            ("resets(h[3m])", 180, "1"),
            ("irate(h[3m])", 180, "0.1"),
            ("round(increase(d_total[10m]))", 6000, "50"),
            ("resets(d_total[10m])", 5940, "9"),
            ("start_timestamp(d_total)", 600, "540"),
        ):
            with self.subTest(query=query, at=at):
                self.assertEqual(self.value(tide, query, at), expected)

    def test_by_default_they_change_no_rate(self):
        with Tidemark() as tide:
            self.assertEqual(tide.write(BODY, content_type=V2).status, 204)
            for query, at, expected in (
                ("start_timestamp(c_total)", 120, "70"),
                ("resets(c_total[3m])", 180, "0"),
                ("resets(h[3m])", 180, "0"),
                ("increase(c_total[2m])", 150, "20"),
                ("60 * irate(c_total[2m])", 120, "10"),
                ("round(histogram_count(increase(h[2m])))", 150, "4"),
            ):
                with self.subTest(query=query):
                    self.assertEqual(self.value(tide, query, at), expected)

    def test_they_survive_the_log_and_a_checkpoint(self):
        with Tidemark(config="query: {use_start_timestamps: true}\n") as tide:
            self.assertEqual(tide.write(BODY, content_type=V2).status, 204)
            self.check(tide)
            tide.kill()
            tide.start()  # After a replay of the log.
            self.check(tide)
            self.assertEqual(tide.stop(), 0)
            tide.start()  # From a checkpoint.
            self.check(tide)
            # Sending the same samples again changes nothing, even with other start timestamps.
            again = v2_request([(C, [(60000, 10.0, 5000), (120000, 20.0)], [], None)])
            self.assertEqual(tide.write(again, content_type=V2).status, 204)
            self.check(tide)


class Export(ImportCase):
    def test_it_refuses_to_drop_them_unless_it_is_told_to(self):
        tide = self.server("retention: 0s\n")
        self.assertEqual(tide.write(BODY, content_type=V2).status, 204)
        times = "--from", "0", "--to", "7000"
        refusal = self.call(tide, *times, self.folder / "a", command="export", status=1)
        self.assertIn("--drop-start-timestamps", refusal)
        self.call(tide, *times, "--drop-start-timestamps", self.folder / "b", command="export")
        other = self.server("retention: 0s\n")
        self.call(other, self.folder / "b")
        self.assertEqual(other.query("c_total", 180)[0]["value"][1], "30")


if __name__ == "__main__":
    unittest.main()
