//! SVG line charts.

use plotters::prelude::*;

use crate::group_digits;

const SIZE: (u32, u32) = (880, 400);
/// The rest of the width is the legend.
const CHART_WIDTH: u32 = 660;
/// A palette that is safe for colour-blind readers.
const COLOURS: [RGBColor; 6] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
    RGBColor(86, 180, 233),
];

/// A line chart with a categorical x axis.
#[derive(Default)]
pub(super) struct Chart {
    title: &'static str,
    x: &'static str,
    y: &'static str,
    categories: Vec<String>,
    /// The name and points of each line. A point's x is the index of its category.
    lines: Vec<(String, Vec<(f64, f64)>)>,
}

impl Chart {
    pub(super) fn new(title: &'static str, x: &'static str, y: &'static str) -> Self {
        Self { title, x, y, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Adds a point. Categories are shown in the order in which they first appear.
    pub(super) fn add(&mut self, line: &str, category: &str, value: f64) {
        let at = self.categories.iter().position(|known| known == category).unwrap_or_else(|| {
            self.categories.push(category.to_owned());
            self.categories.len() - 1
        });
        match self.lines.iter_mut().find(|(name, _)| name == line) {
            Some((_, points)) => {
                points.insert(points.partition_point(|(x, _)| *x < at as f64), (at as f64, value));
            }
            None => self.lines.push((line.to_owned(), vec![(at as f64, value)])),
        }
    }

    pub(super) fn svg(&self) -> Result<String, Box<dyn std::error::Error>> {
        let mut svg = String::new();
        self.draw(&mut svg)?;
        Ok(svg)
    }

    fn draw(&self, svg: &mut String) -> Result<(), Box<dyn std::error::Error>> {
        let root = SVGBackend::with_string(svg, SIZE).into_drawing_area();
        root.fill(&WHITE)?;
        let (plot, legend) = root.split_horizontally(CHART_WIDTH);
        let highest = self.lines.iter().flat_map(|(_, points)| points).map(|(_, y)| *y).fold(0.0, f64::max);
        let last = self.categories.len().saturating_sub(1) as f64;
        let mut chart = ChartBuilder::on(&plot)
            .caption(self.title, ("sans-serif", 22))
            .margin(12)
            .x_label_area_size(52)
            .y_label_area_size(84)
            // Starting at zero keeps heights proportional to values.
            .build_cartesian_2d(-0.2..last + 0.2, 0.0..(highest * 1.15).max(0.001))?;
        let category = |x: &f64| {
            let found = self.categories.iter().enumerate().find(|(at, _)| (x - *at as f64).abs() < 0.01);
            found.map_or_default(|(_, name)| name.clone())
        };
        let amount = |y: &f64| if highest < 10.0 { format!("{y:.2}") } else { group_digits(*y) };
        chart
            .configure_mesh()
            .disable_x_mesh()
            .light_line_style(TRANSPARENT)
            .x_labels(self.categories.len() * 5 + 1)
            .x_label_formatter(&category)
            .y_label_formatter(&amount)
            .x_desc(self.x)
            .y_desc(self.y)
            .label_style(("sans-serif", 15))
            .axis_desc_style(("sans-serif", 16))
            .draw()?;
        let heights = (60..).step_by(24);
        for (((name, points), colour), at) in self.lines.iter().zip(COLOURS.iter().cycle()).zip(heights) {
            chart.draw_series(LineSeries::new(points.clone(), colour.stroke_width(2)).point_size(4))?;
            legend.draw(&PathElement::new([(4, at), (20, at)], colour.stroke_width(2)))?;
            legend.draw(&Text::new(name.clone(), (28, at - 7), ("sans-serif", 15)))?;
        }
        root.present()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_placed_by_category_and_labels_are_drawn() {
        let mut chart = Chart::new("Draining <fast>", "x", "y");
        chart.add("kept", "16", 100.0);
        chart.add("kept", "256", 200.0);
        chart.add("deleted", "256", 300.0);
        assert_eq!(chart.lines[1].1, [(1.0, 300.0)]);
        let svg = chart.svg().unwrap();
        assert!(svg.starts_with("<svg") && svg.trim_end().ends_with("</svg>"), "{svg}");
        for text in ["Draining &lt;fast&gt;", "kept", "deleted", "256"] {
            assert!(svg.contains(text), "{text}: {svg}");
        }
    }
}
