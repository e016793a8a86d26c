//! The use of data sources whose rows can run out.

use hyperscale_plan::{DataIndex, OnEnd, Pick, Plan};
use hyperscale_results::RowsView;
use hyperscale_wire::RowsUsed;

/// The usage of unique rows, summed over the reports of all parts.
pub(crate) fn rows_views(plan: &Plan, used: &[RowsUsed]) -> Vec<RowsView> {
    let sources = (plan.data.iter().enumerate())
        .filter(|(_, source)| source.pick == Pick::Unique && source.on_end == OnEnd::Stop);

    let views = sources.filter_map(|(index, source)| {
        let rows = plan.rows_to_draw(DataIndex(u16::try_from(index).ok()?))?;
        let of_source = || used.iter().filter(|used| used.source.get() == index);
        let sent: u64 = of_source().map(|used| used.sent).sum();
        let possibly_sent: u64 = of_source().map(|used| used.possibly_sent).sum();
        Some(RowsView {
            source: source.name.clone(),
            rows,
            sent,
            left: rows.saturating_sub(sent).saturating_sub(possibly_sent),
            possibly_sent,
        })
    });
    views.collect()
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::DataSource;

    use super::*;

    #[test]
    fn dat_01_rows_are_sent_left_or_possibly_sent() {
        let source = |name: &str, pick, on_end| DataSource {
            name: name.to_owned(),
            blob: hyperscale_model::BlobHash([0; 32]),
            rows: 100,
            columns: None,
            pick,
            on_end,
            per: hyperscale_plan::Per::Iteration,
            batch: None,
        };
        let data = vec![
            source("again", Pick::Unique, OnEnd::Recycle),
            source("users", Pick::Unique, OnEnd::Stop),
            source("any", Pick::Random, OnEnd::Stop),
        ];
        let plan = Plan { data, ..crate::sample::result().plan };
        let part = |source, sent, possibly_sent| RowsUsed {
            source: DataIndex(source),
            sent,
            possibly_sent,
        };

        let views = rows_views(&plan, &[part(1, 40, 0), part(1, 20, 7)]);

        assert_eq!(views.len(), 1, "rows that come again are never used up");
        let RowsView { rows, sent, left, possibly_sent, .. } = views[0];
        assert_eq!((rows, sent, left, possibly_sent), (100, 60, 33, 7));
    }
}
