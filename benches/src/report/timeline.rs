//! Figures over time as a picture: panels below each other, with one time axis.

use super::svg::{COLOURS, Frame, Svg, escape, polyline};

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

/// Distance between the names of the legend, in pixels.
const LEGEND_STEP: f64 = 110.0;

pub struct Panel {
    pub title: &'static str,
    /// Seconds and values of each line, in the order of the legend. A line can be empty.
    pub lines: Vec<Vec<(f64, f64)>>,
}

impl Panel {
    fn highest(&self) -> f64 {
        self.lines.iter().flatten().map(|(_, value)| *value).fold(0.0, f64::max)
    }
}

/// Returns an SVG document. A panel without figures is left out.
pub fn svg(title: &str, legend: &[&str], panels: &[Panel]) -> String {
    let panels: Vec<_> = panels.iter().filter(|panel| panel.highest() > 0.0).collect();
    let mut svg = Svg::new(LEFT + WIDTH + 30.0, GAP + panels.len() as f64 * (HEIGHT + GAP) - 20.0);
    svg.line(format_args!(r#"<text x="{LEFT}" y="20" font-size="14">{}</text>"#, escape(title)));
    for (at, (name, colour)) in legend.iter().zip(COLOURS).enumerate() {
        let x = LEFT + WIDTH - (legend.len() - at) as f64 * LEGEND_STEP;
        svg.line(format_args!(r#"<text x="{x}" y="20" font-size="14" fill="{colour}">{}</text>"#, escape(name)));
    }

    let points = panels.iter().flat_map(|panel| &panel.lines).flatten();
    let duration = axis_end(points.map(|(seconds, _)| *seconds).fold(0.0, f64::max));
    for (at, panel) in panels.into_iter().enumerate() {
        let frame = Frame { left: LEFT, top: GAP + at as f64 * (HEIGHT + GAP), width: WIDTH, height: HEIGHT };
        let end = axis_end(panel.highest());
        let x = |seconds: f64| LEFT + WIDTH * seconds / duration;
        let y = |value: f64| frame.top + HEIGHT * (1.0 - value / end);
        svg.line(format_args!(r#"<text x="{LEFT}" y="{}">{}</text>"#, frame.top - 8.0, panel.title));
        for part in (0..=STEPS).map(|step| f64::from(step) / f64::from(STEPS)) {
            frame.mark_left(&mut svg, y(part * end), format_args!("{:.0}", part * end));
            frame.mark_below(&mut svg, x(part * duration), format_args!("{:.0} s", part * duration));
        }
        for (line, colour) in panel.lines.iter().zip(COLOURS).filter(|(line, _)| !line.is_empty()) {
            polyline(&mut svg, line.iter().map(|(seconds, value)| (x(*seconds), y(*value))), colour);
        }
    }
    svg.finish()
}
