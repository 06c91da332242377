//! The course of a load test as a picture: running pods, CPU time and memory of each side.

use super::report::{LoadReport, Sample};
use crate::report::svg::{COLOURS, Frame, Svg, escape, polyline};

type Figure = fn(&Sample) -> f64;

const PANELS: [(&str, Figure); 3] = [
    ("running pods", |sample| sample.running_pods as f64),
    ("CPU time of the control plane, s", |sample| sample.cpu_seconds),
    ("memory of the control plane, MiB", |sample| sample.rss_mib),
];
/// Sizes in pixels.
const LEFT: f64 = 60.0;
const WIDTH: f64 = 640.0;
const HEIGHT: f64 = 130.0;
const GAP: f64 = 56.0;
/// Number of intervals of an axis.
const STEPS: u32 = 4;

/// The end of an axis that holds `most` and has round marks.
fn axis_end(most: f64) -> f64 {
    let step = (most / f64::from(STEPS)).max(1.0);
    let unit = 10_f64.powf(step.log10().floor());
    (step / unit).ceil() * unit * f64::from(STEPS)
}

/// Returns an SVG document. A panel without figures is left out.
pub fn svg(report: &LoadReport) -> String {
    let most = |figure: Figure| report.sides.iter().flat_map(|side| &side.samples).map(figure).fold(0.0, f64::max);
    let panels: Vec<_> = PANELS.into_iter().filter(|(_, figure)| most(*figure) > 0.0).collect();
    let mut svg = Svg::new(LEFT + WIDTH + 30.0, GAP + panels.len() as f64 * (HEIGHT + GAP) - 20.0);
    let title = format!("{} nodes, {} pods, {} per second", report.nodes, report.pods, report.pods_per_second);
    svg.line(format_args!(r#"<text x="{LEFT}" y="20" font-size="14">{title}</text>"#));
    for (at, (side, colour)) in report.sides.iter().zip(COLOURS).enumerate() {
        let x = LEFT + WIDTH - 220.0 + at as f64 * 110.0;
        svg.line(format_args!(r#"<text x="{x}" y="20" font-size="14" fill="{colour}">{}</text>"#, escape(&side.name)));
    }
    let duration = axis_end(most(|sample| sample.seconds));
    for (at, (title, figure)) in panels.into_iter().enumerate() {
        let frame = Frame { left: LEFT, top: GAP + at as f64 * (HEIGHT + GAP), width: WIDTH, height: HEIGHT };
        let end = axis_end(most(figure));
        let x = |seconds: f64| LEFT + WIDTH * seconds / duration;
        let y = |value: f64| frame.top + HEIGHT * (1.0 - value / end);
        svg.line(format_args!(r#"<text x="{LEFT}" y="{}">{title}</text>"#, frame.top - 8.0));
        for part in (0..=STEPS).map(|step| f64::from(step) / f64::from(STEPS)) {
            frame.mark_left(&mut svg, y(part * end), format_args!("{:.0}", part * end));
            frame.mark_below(&mut svg, x(part * duration), format_args!("{:.0} s", part * duration));
        }
        for (side, colour) in report.sides.iter().zip(COLOURS) {
            polyline(&mut svg, side.samples.iter().map(|sample| (x(sample.seconds), y(figure(sample)))), colour);
        }
    }
    svg.finish()
}
