//! The results of a replay as four charts in one SVG document. Lines show the first seed, and bars the mean of all.

use kelson_benches::report::svg::{COLOURS, Frame, Svg, escape, polyline};
use kelson_scheduler::replay::{CurvePoint, JobFigures, Method, Report};

/// Size of a chart with its labels, in pixels.
const WIDTH: f64 = 500.0;
const HEIGHT: f64 = 290.0;
/// Names in a row of the legend, and characters of each. The end of a path says most.
const LEGEND_COLUMNS: usize = 3;
const MAX_NAME: usize = 42;

/// An axis from 0, with at most 7 steps of a round size.
struct Axis {
    step: f64,
    steps: u32,
}

impl Axis {
    fn up_to(most: f64) -> Axis {
        let most = most.max(1.0);
        let power = 10_f64.powf((most / 7.0).log10().floor());
        let sizes = [1.0, 2.0, 5.0].map(|factor| factor * power);
        let step = sizes.into_iter().find(|step| most / step <= 7.0).unwrap_or(10.0 * power).max(1.0);
        Axis { step, steps: (most / step).ceil() as u32 }
    }

    fn marks(&self) -> impl Iterator<Item = f64> {
        (0..=self.steps).map(|at| f64::from(at) * self.step)
    }

    fn x(&self, frame: &Frame, value: f64) -> f64 {
        frame.left + frame.width * value / (self.step * f64::from(self.steps))
    }

    fn y(&self, frame: &Frame, value: f64) -> f64 {
        frame.top + frame.height * (1.0 - value / (self.step * f64::from(self.steps)))
    }
}

/// Returns the name and the seconds of a unit for times up to `most`.
fn time_unit(most: f64) -> (&'static str, f64) {
    let units = [("days", 86_400.0), ("hours", 3600.0), ("minutes", 60.0)];
    units.into_iter().find(|(_, seconds)| most >= 3.0 * seconds).unwrap_or(("seconds", 1.0))
}

struct Charts<'a> {
    report: &'a Report,
    svg: Svg,
    top: f64,
    drawn: u32,
}

pub fn svg(report: &Report) -> String {
    let top = 40.0 + 18.0 * report.profiles.len().div_ceil(LEGEND_COLUMNS) as f64;
    let mut charts = Charts { report, svg: Svg::new(2.0 * WIDTH, top + 2.0 * HEIGHT), top, drawn: 0 };
    charts.legend();
    let started = |jobs: &JobFigures| Some(100.0 * jobs.started as f64 / jobs.jobs as f64);
    let runs = || report.profiles.iter().flat_map(|profile| &profile.runs);
    if runs().all(|run| run.curve.len() < 2) {
        charts.svg = Svg::new(2.0 * WIDTH, top + HEIGHT);
        charts.legend();
        charts.bars("Jobs started, %", &started);
        return charts.svg.finish();
    }

    match report.gpus > 0.0 {
        true => charts.lines("GPUs allocated, %", |point| point.allocated.gpu),
        false => charts.lines("CPU allocated, %", |point| point.allocated.cpu),
    }
    charts.lines("Nodes in use", |point| point.nodes as f64);
    if matches!(report.method, Method::Fill { .. }) {
        charts.lines("GPUs idle although jobs asked for them, %", |point| point.at.min(100.0) - point.allocated.gpu);
        charts.bars("Jobs started, %", &started);
    } else {
        charts.lines("Jobs waiting", |point| point.waiting as f64);
        let waits = runs().flat_map(|run| run.by_size.values()).filter_map(|jobs| jobs.mean_wait_seconds);
        let (unit, seconds) = time_unit(waits.fold(0.0, f64::max));
        charts.bars(&format!("Mean wait of the started jobs, {unit}"), &|jobs| Some(jobs.mean_wait_seconds? / seconds));
    }
    charts.svg.finish()
}

impl Charts<'_> {
    fn legend(&mut self) {
        self.svg.line(format_args!(r#"<text x="56" y="22" font-size="15">{}</text>"#, escape(&self.report.title())));
        for (at, (profile, colour)) in self.report.profiles.iter().zip(COLOURS).enumerate() {
            let x = 56 + 310 * (at % LEGEND_COLUMNS);
            let y = 46 + 18 * (at / LEGEND_COLUMNS);
            let cut = profile.name.chars().count().saturating_sub(MAX_NAME);
            let name: String = profile.name.chars().skip(cut).filter(|one| !one.is_control()).collect();
            self.svg.line(format_args!(r#"<rect x="{x}" y="{}" width="11" height="11" fill="{colour}"/>"#, y - 10));
            self.svg.line(format_args!(r#"<text x="{}" y="{y}" font-size="12">{}</text>"#, x + 16, escape(&name)));
        }
    }

    /// Begins the next chart, for values up to `most`.
    fn begin(&mut self, title: &str, below: &str, most: f64) -> (Frame, Axis) {
        let left = 56.0 + WIDTH * f64::from(self.drawn % 2);
        let top = self.top + 34.0 + HEIGHT * f64::from(self.drawn / 2);
        let frame = Frame { left, top, width: WIDTH - 80.0, height: HEIGHT - 80.0 };
        self.drawn += 1;

        self.svg.line(format_args!(
            r#"<text x="{left}" y="{}" font-size="12" font-weight="bold">{title}</text>"#,
            top - 14.0
        ));
        let middle = left + frame.width / 2.0;
        let bottom = top + frame.height + 34.0;
        self.svg.line(format_args!(r#"<text x="{middle}" y="{bottom}" text-anchor="middle">{below}</text>"#));
        let axis = Axis::up_to(most);
        axis.marks().for_each(|mark| frame.mark_left(&mut self.svg, axis.y(&frame, mark), format_args!("{mark}")));
        (frame, axis)
    }

    fn lines(&mut self, title: &str, value: fn(&CurvePoint) -> f64) {
        let report = self.report;
        let curves = || report.profiles.iter().filter_map(|profile| Some(&profile.runs.first()?.curve));
        let end = curves().flatten().map(|point| point.at).fold(0.0, f64::max);
        let (below, unit) = match report.method {
            Method::Fill { .. } => ("GPUs asked for, % of the capacity", 1.0),
            _ => time_unit(end),
        };
        let seed = if report.profiles.iter().any(|profile| profile.runs.len() > 1) { " (first seed)" } else { "" };
        let (frame, up) =
            self.begin(&format!("{title}{seed}"), below, curves().flatten().map(value).fold(0.0, f64::max));
        let across = Axis::up_to(end / unit);
        across.marks().for_each(|mark| frame.mark_below(&mut self.svg, across.x(&frame, mark), format_args!("{mark}")));
        for (curve, colour) in curves().zip(COLOURS) {
            let points = curve.iter().map(|point| (across.x(&frame, point.at / unit), up.y(&frame, value(point))));
            polyline(&mut self.svg, points, colour);
        }
    }

    fn bars(&mut self, title: &str, value: &dyn Fn(&JobFigures) -> Option<f64>) {
        let report = self.report;
        let sizes = report.sizes();
        let means = |size: &&str| {
            Vec::from_iter(report.profiles.iter().map(|profile| profile.mean(&|run| value(run.by_size.get(*size)?))))
        };
        let groups: Vec<Vec<Option<f64>>> = sizes.iter().map(means).collect();
        let (frame, up) =
            self.begin(title, "GPUs of a job", groups.iter().flatten().flatten().copied().fold(0.0, f64::max));
        let room = frame.width / sizes.len() as f64;
        let width = (0.8 * room / report.profiles.len() as f64).min(40.0);
        for (at, (size, group)) in sizes.iter().zip(groups).enumerate() {
            let middle = frame.left + room * (at as f64 + 0.5);
            let label = size
                .replace("no GPU", "0")
                .replace("part of a GPU", "under 1")
                .replace(" GPUs", "")
                .replace(" GPU", "");
            frame.mark_below(&mut self.svg, middle, format_args!("{label}"));
            for (at, (mean, colour)) in group.iter().zip(COLOURS).enumerate() {
                let Some(mean) = mean else { continue };
                let x = middle + width * (at as f64 - group.len() as f64 / 2.0);
                let y = up.y(&frame, *mean);
                let height = (frame.top + frame.height - y).max(1.0);
                self.svg.line(format_args!(
                    r#"<rect x="{x:.1}" y="{y:.1}" width="{:.1}" height="{height:.1}" fill="{colour}"/>"#,
                    width - 1.0
                ));
            }
        }
    }
}
