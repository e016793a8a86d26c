//! CPU time of a browser page, compared with k6.

use std::process::Command;

use anyhow::Context as _;

use crate::Effort;
use crate::process::{Core, Target, hyperscale, is_installed, run};
use crate::protocols::k6;

/// CPU time of the whole machine. Some Chromium processes are never waited for, so their time is
/// not in any parent's usage.
fn busy_ms() -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    // User, nice, and system, in hundredths of a second.
    let ticks = stat.split_whitespace().skip(1).take(3).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>().context("the times of /proc/stat")? * 10.0)
}

/// Both tools run the same script, which opens a page in each iteration.
pub(crate) fn browser(effort: Effort) -> anyhow::Result<()> {
    if let Some(program) = ["chromium", "npm", "k6"].iter().find(|it| !is_installed(it)) {
        println!("# {program} is not installed");
        return Ok(());
    }
    let (directory, target, count) =
        (tempfile::tempdir()?, Target::start(false)?, effort.choose(1, 30));
    let script = format!(
        "import {{ browser }} from 'k6/browser';
        const main = {{ executor: 'shared-iterations', iterations: {count}, options: {{ browser: {{ type: 'chromium' }} }} }};
        export const options = {{ scenarios: {{ main }} }};
        export default async function () {{
          const page = await browser.newPage();
          await page.goto('{}/json');
          await page.close();
        }}", target.url
    );
    let mut theirs = k6(directory.path(), &script, &target.url)?;
    let is_root = run(Command::new("id").arg("-u"), Core::Any)?.0.trim() == "0";
    // The proxy sends Chromium's background requests to the target too.
    let flags =
        format!("proxy-server={}{}", target.address, if is_root { ",no-sandbox" } else { "" });
    theirs.env("K6_BROWSER_ARGS", flags);
    let ours = |words: &[&str]| {
        let mut command = hyperscale()?;
        command
            .args(words)
            .current_dir(&directory)
            .env("HYPERSCALE_BROWSER_DIR", directory.path().join("browser"));
        anyhow::Ok(command)
    };
    run(&mut ours(&["browser", "setup"])?, Core::Any)?;
    let cost = |tool: &str, mut command: Command| {
        let (requests, start) = (target.stats()?.requests, busy_ms()?);
        run(&mut command, Core::Any)?;
        let each = (busy_ms()? - start) / f64::from(count);
        anyhow::ensure!(
            target.stats()?.requests >= requests + u64::from(count),
            "{tool} opened too few pages"
        );
        println!("figure browser.{tool}.cpu {each:.0} ms");
        Ok(each)
    };
    let own = cost("hyperscale", ours(&["k6", "run", "--quiet", "script.js"])?)?;
    println!("ratio browser.cpu_k6 {:.2}", cost("k6", theirs)? / own);
    Ok(())
}
