#!/usr/bin/env python3
"""Adds the sizes of series.csv to sizes.csv, prices.csv and ratios.csv. Rows from other sources keep their prices.

A row of series.csv describes the first size of a series: its memory, temporary disk and Linux price in five regions.
These grow with the vCPUs. `96:672` is a size with 96 vCPUs that has less memory, 672 GiB. `data_disks` is for each
vCPU, `spot_share` is that of East US, and the Windows licence is in US dollars for an hour.
"""

import csv
from decimal import Decimal
from pathlib import Path

FOLDER = Path(__file__).parent
REGIONS = ["eastus", "westus2", "westeurope", "northeurope", "southeastasia"]
RESERVATIONS = ["reservation_1y_usd_per_hour", "reservation_3y_usd_per_hour"]
SOURCE = "series.csv"
DATE = "2026-08-01"

Row = dict[str, str]


def read(name: str) -> list[Row]:
    with (FOLDER / name).open(newline="") as file:
        return list(csv.DictReader(file))


def write(name: str, rows: list[Row]) -> None:
    with (FOLDER / name).open("w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]), lineterminator="\n")
        writer.writeheader()
        writer.writerows(rows)


def number(value: Decimal) -> str:
    return f"{round(value, 6).normalize():f}"


def size_row(series: Row, vcpus: int, memory: str, scale: Decimal) -> Row:
    features = series["features"].split()
    disks_per_vcpu = int(series["data_disks"])
    row = {
        "name": "Standard_" + series["name"].format(vcpus),
        "family": series["family"],
        "vcpus": str(vcpus),
        "memory_gib": memory or number(Decimal(series["memory_gib"]) * scale),
        "temp_disk_gib": str(int(int(series["temp_disk_gib"]) * scale)),
        "max_data_disks": str(min(vcpus * disks_per_vcpu, 32 if disks_per_vcpu < 3 else 64)),
        "max_nics": "2" if vcpus < 8 else "4" if vcpus < 16 else "8",
        "gpus": series["gpus"] or "0",
        "gpu_model": series["gpu_model"],
        "arch": "arm64" if "arm64" in features else "amd64",
        "zones": "yes",
        "generation": series["generation"],
    }
    for column in ["accelerated_networking", "premium_storage", "ephemeral_os_disk"]:
        row[column] = "yes" if column.split("_")[0] in features else "no"
    return row


def price_rows(series: Row, size: Row, scale: Decimal, reserved: dict[tuple[str, str], Row]) -> list[Row]:
    """`reserved` has a row with the prices of reservations for a family and a region, whose discounts apply."""
    rows = []
    for region in filter(series.get, REGIONS):
        linux = Decimal(series[region]) * scale
        systems = {"linux": linux}
        if series["licence_per_vcpu"]:
            systems["windows"] = linux + Decimal(series["licence_per_vcpu"]) * int(size["vcpus"])
        for system, price in systems.items():
            row = {"name": size["name"], "region": region, "os": system, "usd_per_hour": number(price)}
            if series["spot_share"]:
                row["spot_usd_per_hour"] = number(price * Decimal(series["spot_share"]))
            model = reserved.get((size["family"], region), {}) if system == "linux" else {}
            for term in filter(model.get, RESERVATIONS):
                row[term] = number(price * Decimal(model[term]) / Decimal(model["usd_per_hour"]))
            rows.append(row | {"source": SOURCE, "date": DATE})
    return rows


def borrow_discounts(prices: list[Row]) -> None:
    """Gives a size without prices for reservations its discounts in the first region that has them."""
    linux = {(row["name"], row["region"]): row for row in prices if row["os"] == "linux"}
    known = {place: dict(row) for place, row in linux.items()}
    for (name, _), row in linux.items():
        for term in RESERVATIONS:
            models = [known[name, region] for region in REGIONS if known.get((name, region), {}).get(term)]
            if models and not row.get(term):
                share = Decimal(models[0][term]) / Decimal(models[0]["usd_per_hour"])
                row[term] = number(Decimal(row["usd_per_hour"]) * share)
                note = f"; reservation: discount in {models[0]['region']}"
                row["source"] = row["source"].removesuffix(note) + note


def main() -> None:
    prices = [row for row in read("prices.csv") if row["source"] != SOURCE]
    borrow_discounts(prices)
    ratios = [row for row in read("ratios.csv") if row["source"] != SOURCE]
    listed = {row["name"] for row in prices}
    sizes = {row["name"]: row for row in read("sizes.csv") if row["name"] in listed}
    reservable = [row for row in prices if row["os"] == "linux" and any(map(row.get, RESERVATIONS))]
    reserved = {(sizes[row["name"]]["family"], row["region"]): row for row in reservable}
    weighted = {row["name"] for row in ratios}

    for series in read(SOURCE):
        steps = [step.partition(":") for step in series["vcpus"].split()]
        for vcpus, _, memory in steps:
            scale = Decimal(vcpus) / Decimal(steps[0][0])
            size = size_row(series, int(vcpus), memory, scale)
            name = size["name"]
            if name in listed:
                continue
            sizes[name] = size
            prices += price_rows(series, size, scale, reserved)
            # The general-purpose and memory series weigh their sizes by vCPUs.
            if series["name"][0] in "DE" and name not in weighted:
                ratios.append({"name": name, "ratio": number(Decimal(vcpus) / 2), "source": SOURCE})

    write("sizes.csv", list(sizes.values()))
    write("prices.csv", prices)
    write("ratios.csv", ratios)
    print(f"{len(sizes)} sizes, {len(prices)} prices")


if __name__ == "__main__":
    main()
