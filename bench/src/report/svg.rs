//! A minimal SVG writer, since a few shapes need no plotting library. Colours are CSS classes, so that one style sheet
//! serves both themes.

use std::fmt::Write;

/// A file paints its own background, so it stays legible when the page around it ignores the reader's colour scheme.
const FILE_STYLE: &str = "text{font:13px sans-serif;fill:#1f2328}.title{font-weight:600}.tick{fill:#59636e}\
    .paper{fill:#fff}.grid{stroke:#e1e4e8}\
    @media(prefers-color-scheme:dark){text{fill:#e6edf3}.tick{fill:#9ea7b3}.paper{fill:#0d1117}.grid{stroke:#30363d}}";

/// Escapes text for HTML and SVG.
pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Where a text is anchored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    Start,
    Middle,
    End,
}

/// An SVG image under construction.
#[derive(Debug)]
pub(super) struct Svg {
    width: f64,
    height: f64,
    title: String,
    body: String,
}

impl Svg {
    /// An empty image. `title` is its label for screen readers.
    pub(super) fn new(width: f64, height: f64, title: &str) -> Svg {
        Svg { width, height, title: escape(title), body: String::new() }
    }

    pub(super) fn line(&mut self, class: &str, (x1, y1): (f64, f64), (x2, y2): (f64, f64)) {
        let _ = write!(self.body, r#"<line class="{class}" x1="{x1:.1}" y1="{y1:.1}" x2="{x2:.1}" y2="{y2:.1}"/>"#);
    }

    pub(super) fn rect(&mut self, class: &str, (x, y): (f64, f64), size: (f64, f64), hint: &str) {
        let (width, height, hint) = (size.0.max(0.0), size.1.max(0.0), escape(hint));
        let place = format!(r#"x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}""#);
        let _ = write!(self.body, r#"<rect class="{class}" {place}><title>{hint}</title></rect>"#);
    }

    pub(super) fn circle(&mut self, class: &str, (x, y): (f64, f64), radius: f64) {
        let _ = write!(self.body, r#"<circle class="{class}" cx="{x:.1}" cy="{y:.1}" r="{radius}"/>"#);
    }

    pub(super) fn polyline(&mut self, class: &str, points: &[(f64, f64)]) {
        let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
        let _ = write!(self.body, r#"<polyline class="{class}" points="{}"/>"#, points.join(" "));
    }

    pub(super) fn text(&mut self, class: &str, (x, y): (f64, f64), anchor: Anchor, text: &str) {
        let anchor = match anchor {
            Anchor::Start => "start",
            Anchor::Middle => "middle",
            Anchor::End => "end",
        };
        let text = escape(text);
        let _ =
            write!(self.body, r#"<text class="{class}" x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#);
    }

    /// As a file by itself, with its own style sheet.
    pub(super) fn into_file(mut self, style: &str) -> String {
        let paper = r#"<rect class="paper" width="100%" height="100%" rx="6"/>"#;
        self.body.insert_str(0, &format!("<style>{FILE_STYLE}{style}</style>{paper}"));
        self.finish().replacen("<svg ", r#"<svg xmlns="http://www.w3.org/2000/svg" "#, 1).replace("><", ">\n<") + "\n"
    }

    pub(super) fn finish(self) -> String {
        format!(
            r#"<svg viewBox="0 0 {:.0} {:.0}" width="{:.0}" height="{:.0}" role="img" aria-label="{}">{}</svg>"#,
            self.width, self.height, self.width, self.height, self.title, self.body
        )
    }
}

/// Maps values to coordinates on an axis.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scale {
    low: f64,
    high: f64,
    from: f64,
    to: f64,
    log: bool,
}

impl Scale {
    /// Equal distances for equal differences.
    pub(super) fn linear(low: f64, high: f64, from: f64, to: f64) -> Scale {
        Scale { low, high: if high > low { high } else { low + 1.0 }, from, to, log: false }
    }

    /// Equal distances for equal ratios; `low` above zero.
    pub(super) fn log(low: f64, high: f64, from: f64, to: f64) -> Scale {
        let low = low.max(1e-9);
        Scale { low, high: if high > low { high } else { low * 10.0 }, from, to, log: true }
    }

    /// The coordinate of a value, clamped to the axis.
    pub(super) fn at(&self, v: f64) -> f64 {
        let v = v.clamp(self.low, self.high);
        let share = if self.log {
            (v / self.low).ln() / (self.high / self.low).ln()
        } else {
            (v - self.low) / (self.high - self.low)
        };
        self.from + share * (self.to - self.from)
    }

    /// Round values to label.
    pub(super) fn ticks(&self) -> Vec<f64> {
        if self.log {
            let decades = (self.low.log10().floor() as i32)..=(self.high.log10().ceil() as i32);
            let few = (self.high / self.low).log10() < 3.0;
            let steps: &[f64] = if few { &[1.0, 2.0, 5.0] } else { &[1.0] };
            let all = decades.flat_map(|d| steps.iter().map(move |s| s * 10f64.powi(d)));
            return all.filter(|v| *v >= self.low * 0.999 && *v <= self.high * 1.001).collect();
        }
        let rough = (self.high - self.low) / 5.0;
        let power = 10f64.powf(rough.log10().floor());
        let step = [1.0, 2.0, 5.0, 10.0].map(|s| s * power).into_iter().find(|s| *s >= rough).unwrap_or(rough);
        let first = (self.low / step).ceil() as i64;
        (first..).map(|n| n as f64 * step).take_while(|v| *v <= self.high * 1.0001).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_escaped() {
        assert_eq!(escape(r#"<b a="1">&</b>"#), "&lt;b a=&quot;1&quot;&gt;&amp;&lt;/b&gt;");
    }

    #[test]
    fn scales_meet_their_ends_and_stay_inside() {
        let linear = Scale::linear(0.0, 50.0, 100.0, 200.0);
        assert_eq!((linear.at(0.0), linear.at(25.0), linear.at(99.0)), (100.0, 150.0, 200.0));
        assert_eq!(linear.ticks(), [0.0, 10.0, 20.0, 30.0, 40.0, 50.0]);
        let log = Scale::log(1.0, 10_000.0, 0.0, 400.0);
        assert!((log.at(100.0) - 200.0).abs() < 1e-9);
        assert_eq!(log.ticks(), [1.0, 10.0, 100.0, 1_000.0, 10_000.0]);
        assert!(Scale::linear(3.0, 3.0, 0.0, 1.0).at(3.0).is_finite(), "an empty range is none");
    }
}
