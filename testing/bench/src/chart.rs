//! Draws the chart of `docs/benchmarks.md` from the output of one run.

use std::path::Path;

use anyhow::Context as _;

/// The ratio of each bar, and its label. The labels need no escaping.
const BARS: [(&str, &str); 10] = [
    ("nginx.cpu_wrk", "HTTP/1.1, against wrk"),
    ("http2.cpu_h2load", "HTTP/2, against h2load"),
    ("paced_rate.cpu_k6", "script: 2,000/s, against k6"),
    ("paced_think.cpu_k6", "script: think time, against k6"),
    ("script_get.cpu_k6", "script: get and check, against k6"),
    ("script_journey.cpu_k6", "script: 6 requests, against k6"),
    ("script_json_path.cpu_k6", "script: res.json(path), against k6"),
    ("script_signed.cpu_k6", "script: signing, against k6"),
    ("script_html.cpu_k6", "script: html().find(), against k6"),
    ("css_tree.cpu_k6", "CSS capture, against k6"),
];
const ROW: f64 = 26.0;
const TOP: f64 = 44.0;
/// Where the bars begin, and the length of the longest.
const LEFT: f64 = 250.0;
const LONGEST: f64 = 400.0;

/// Replaces the chart if the run has all of its ratios.
pub(crate) fn draw(output: &Path, chart: &Path) -> anyhow::Result<()> {
    let output = std::fs::read_to_string(output).with_context(|| output.display().to_string())?;
    match svg(&output) {
        Ok(svg) => {
            std::fs::write(chart, svg).with_context(|| chart.display().to_string())?;
            println!("# wrote {}", chart.display());
        }
        Err(missing) => println!("# the chart is unchanged: this run has no ratio {missing}"),
    }
    Ok(())
}

/// The error is the first ratio that is missing.
fn svg(output: &str) -> Result<String, &'static str> {
    let ratio = |name: &'static str| {
        let lines = output.lines().filter_map(|line| line.strip_prefix("ratio ")?.split_once(' '));
        let found =
            lines.filter(|(known, _)| *known == name).find_map(|(_, text)| text.parse().ok());
        found.ok_or(name)
    };
    let ratios = BARS.iter().map(|(name, _)| ratio(name)).collect::<Result<Vec<f64>, _>>()?;
    let unit = LONGEST / ratios.iter().copied().fold(1.0, f64::max);

    let mut rows = String::new();
    let mut y = TOP;
    for ((_, label), ratio) in BARS.iter().zip(ratios) {
        let length = ratio * unit;
        let color = if ratio < 1.0 { "#8c959f" } else { "#0969da" };
        rows += &format!(
            "<g transform=\"translate({LEFT} {y})\"><text x=\"-8\" y=\"14\" text-anchor=\"end\">{label}</text>\
             <rect width=\"{length:.1}\" height=\"18\" fill=\"{color}\"/>\
             <text x=\"{:.1}\" y=\"14\">{ratio:.*}×</text></g>\n",
            length.max(unit) + 6.0,
            if ratio < 2.0 { 2 } else { 1 },
        );
        y += ROW;
    }

    let level = LEFT + unit;
    let width = LEFT + LONGEST + 60.0;
    let height = y + 26.0;
    Ok(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"13\" fill=\"#1f2328\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n\
         <text x=\"16\" y=\"26\" font-weight=\"bold\">Operations per CPU second, relative to the other tool</text>\n\
         {rows}<path d=\"M{level:.1} {}V{y}\" stroke=\"#1f2328\" stroke-dasharray=\"3 3\"/>\n\
         <text x=\"{level:.1}\" y=\"{}\" text-anchor=\"middle\">the other tool</text>\n</svg>\n",
        TOP - 4.0,
        y + 16.0,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_all_come_from_one_run() {
        let line = |(at, (name, _))| format!("ratio {name} {}\n", if at == 0 { 0.5 } else { 8.0 });
        let output: String = BARS.into_iter().enumerate().map(line).collect();

        let chart = svg(&output).unwrap();

        assert_eq!(chart.matches("<rect width=\"400.0\"").count(), BARS.len() - 1);
        assert!(chart.contains("<rect width=\"25.0\"") && chart.contains("0.50×"), "{chart}");
        assert_eq!(svg(&output.replace("ratio http2", "figure http2")), Err("http2.cpu_h2load"));
    }
}
