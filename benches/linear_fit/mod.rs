//! Linear fit of measurements, with a chart in text form.

use std::fmt::Write as _;

/// Maximum distance of a point from the line, relative to the line. Quadratic growth exceeds it:
/// over a twentyfold range, its best line misses points by 50 % and more.
const MAX_DEVIATION: f64 = 0.25;

/// Length of the longest bar, in characters.
const WIDTH: f64 = 50.0;

/// A linear function.
struct Line {
    slope: f64,
    start: f64,
}

impl Line {
    /// Least squares fit of the relative distances, so that small inputs count as much as large
    /// ones.
    fn through(points: &[(f64, f64)]) -> Line {
        let (mut w, mut wx, mut wxx, mut wy, mut wxy) = (0.0, 0.0, 0.0, 0.0, 0.0);
        for (x, y) in points {
            let weight = 1.0 / (y * y);
            w += weight;
            wx += weight * x;
            wxx += weight * x * x;
            wy += weight * y;
            wxy += weight * x * y;
        }
        let slope = (w * wxy - wx * wy) / (w * wxx - wx * wx);
        Line {
            slope,
            start: (wy - slope * wx) / w,
        }
    }

    fn at(&self, x: f64) -> f64 {
        self.start + self.slope * x
    }
}

/// Draws points (lines, milliseconds) as a chart. Also returns whether they lie on a line.
pub(crate) fn chart(points: &[(f64, f64)]) -> (String, bool) {
    let line = Line::through(points);
    let longest = points
        .iter()
        .map(|(_, y)| *y)
        .fold(f64::MIN_POSITIVE, f64::max);
    let mut text = String::new();
    let mut furthest = 0.0_f64;
    for (x, y) in points {
        let deviation = y / line.at(*x) - 1.0;
        furthest = furthest.max(deviation.abs());
        let bar = "#".repeat((y / longest * WIDTH).round() as usize);
        let _ = writeln!(
            text,
            "{x:>8} lines {y:>8.1} ms {:>+5.0} %  {bar}",
            deviation * 100.0
        );
    }
    let linear = furthest <= MAX_DEVIATION;
    let _ = write!(
        text,
        "{:.1} ms + {:.2} µs per line; largest deviation {:.0} %{}",
        line.start,
        line.slope * 1e3,
        furthest * 100.0,
        if linear {
            String::new()
        } else {
            format!(" EXCEEDS {:.0} %: NOT LINEAR", MAX_DEVIATION * 100.0)
        }
    );
    (text, linear)
}
