"""Turns the JSON of each `kelson bench` command into tables, and into ratios to its peer."""

from collections.abc import Callable
from typing import Any, NamedTuple

MIB = 1 << 20


class Table(NamedTuple):
    heading: list[str]
    rows: list[list[str]]


def number(value: float | None) -> str:
    """Returns about three significant digits."""
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def ratio(value: float | None) -> str:
    """Bold marks the cases in which Kelson is worse, unless the ratio rounds to 1."""
    text = number(value)
    return f"**{text}**" if value is not None and value < 1 and text != "1" else text


def both_sides(comparison: Any, figure: str, scale: float = 1) -> str:
    values = [comparison[side]["median"].get(figure) for side in ("kelson", "peer")]
    return "" if None in values else "; ".join(number(value * scale) for value in values)


def peer_of(report: Any) -> str:
    peer = report["sides"][1]
    return f"{peer['name']} {peer['version'].split()[-1]}"


def requests(report: Any) -> list[Table]:
    ratios = {"throughput": "throughput_ratio", "p99": "p99_ratio", "CPU": "cpu_ratio", "memory": "rss_ratio"}
    values = {"per second": "throughput", "p50, ms": "p50_ms", "p99, ms": "p99_ms", "MiB": "rss_mib"}
    rows = [
        [f"`{one['workload']}`"]
        + [ratio(one[name]) for name in ratios.values()]
        + [both_sides(one, name) for name in values.values()]
        for one in report["comparisons"]
    ]
    return [Table([f"next to {peer_of(report)}", *ratios, *values], rows)]


def store(report: Any) -> list[Table]:
    details = {
        "device_bytes_per_put": "bytes that the disk gets for a put",
        "idle_p99_ms": "p99 in ms just after filling, before the member is added",
        "caught_up_seconds": "seconds to catch up",
        "restart_seconds": "seconds to start",
        "restarted_rss_mib": "MiB after the start",
        "restarted_anonymous_mib": "the same without mapped files",
    }
    rows = [
        [f"`{one['workload']}`", title, values]
        for one in report["comparisons"]
        for name, title in details.items()
        if (values := both_sides(one, name))
    ]
    return [*requests(report), Table(["workload", "figure", "Kelson; etcd"], rows)]


def platform(report: Any) -> list[Table]:
    rows = [
        [one["about"], ratio(one["cpu_ratio"]), both_sides(one, "cpu_us", 1e-3), both_sides(one, "rss_mib")]
        for one in report["comparisons"]
    ]
    return [Table([f"next to {peer_of(report)}", "ratio of CPU", "CPU ms for each", "MiB afterwards"], rows)]


def control_plane_usage(side: Any) -> list[float]:
    """Returns the CPU seconds and the peak MiB of a side of the load test."""
    control_plane = [process for process in side["processes"] if process["name"] != "nodes"]
    return [sum(process[name] for process in control_plane) for name in ("cpu_seconds", "peak_rss_mib")]


def load(report: Any) -> list[Table]:
    rows = []
    for side in report["sides"]:
        usage = control_plane_usage(side)
        starts = next(phase["pod_start"] for phase in side["phases"] if phase["phase"] == "create")
        missed = ", ".join(objective["name"] for objective in side["objectives"] if not objective["is_kept"])
        figures = [report["nodes"], report["pods"], *usage, starts["p50_ms"] / 1e3, starts["p99_ms"] / 1e3]
        rows.append([side["name"], *map(number, figures), missed or "none"])
    heading = [
        "side",
        "nodes",
        "pods",
        "CPU s",
        "peak MiB",
        "pod start, p50 in s",
        "p99",
        "objectives missed or not measured",
    ]
    return [Table(heading, rows)]


def pods(report: Any) -> list[Table]:
    columns = {
        "s": "seconds",
        "CPU ms per pod": "cpu_ms_per_pod",
        "of which the store": "store_cpu_ms_per_pod",
        "kB written per pod": "written_kb_per_pod",
        "MiB stored": "stored_mib",
        "peak MiB": "peak_mib",
    }
    rows = [
        [number(report["pods"]), side["name"], step["step"], *(number(step.get(name)) for name in columns.values())]
        for side in report["sides"]
        for step in side["steps"]
    ]
    return [Table(["pods", "side", "step", *columns], rows)]


def cluster(report: Any) -> list[Table]:
    columns = {"nodes": report["nodes"], "pods": report["pods"]}
    if "rollout_seconds" in report:
        columns |= {
            "nodes Ready, s": report["ready_seconds"],
            "pods Running, s": report["rollout_seconds"],
            "CPU ms for a node": report["cpu_milliseconds_per_node"],
            "for a pod": report["cpu_milliseconds_per_pod"],
            "idle cores": report["idle_cores"],
            "idle MiB": report["idle_rss_bytes"] / MIB,
            "MiB with pods": report["loaded_rss_bytes"] / MIB,
        }
    else:
        columns |= {"bindings per second": report["pods_per_second"], "CPU µs for each": report["cpu_us_per_pod"]}
    return [Table(list(columns), [list(map(number, columns.values()))])]


def sched(report: Any) -> list[Table]:
    columns = {"nodes": "nodes", "workers": "threads", "pods per second": "pods_per_second", "speedup": "speedup"}
    rows = [[sched_case(row), *(number(row[name]) for name in columns.values())] for row in report["rows"]]
    return [Table(["workload", *columns], rows)]


def sched_case(row: Any) -> str:
    fill = "" if row.get("fill_percent") is None else f", {row['fill_percent']} % full"
    return f"`{row['workload']}`{fill}{', with packing' if row.get('packing') else ''}"


def soak(report: Any) -> list[Table]:
    columns = ("second_quarter", "last_quarter", "limit")
    rows = [[trend["figure"], *(number(trend[name]) for name in columns)] for trend in report["trends"]]
    writes = f"with {report['totals']['acknowledged_writes']:,} acknowledged writes"
    return [Table([writes, "second quarter", "last quarter", "limit"], rows)]


COMMANDS: dict[str, Callable[[Any], list[Table]]] = {
    "api": requests,
    "cluster": cluster,
    "load": load,
    "platform": platform,
    "pods": pods,
    "sched": sched,
    "soak": soak,
    "store": store,
}


def ratios_of(command: str, report: Any) -> dict[str, float]:
    """Returns how many times Kelson is better than the peer, by the names that floors have in release.toml."""
    if command == "load" and len(report["sides"]) == 2:
        own, peer = map(control_plane_usage, report["sides"])
        return {"CPU": peer[0] / own[0], "memory": peer[1] / own[1]}

    ratios: dict[str, float] = {}
    for title, field in (("throughput", "throughput_ratio"), ("CPU", "cpu_ratio")):
        compared = [one for one in report.get("comparisons", []) if one.get(field) is not None]
        ratios |= {f"{one['workload']}: {title}": one[field] for one in compared}
        if compared:
            ratios[f"lowest {title}"] = min(one[field] for one in compared)
    return ratios
