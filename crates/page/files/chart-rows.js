// Charts in rows and two columns. A row is a measure; the left column is time, the right one the same
// measure by planned load, and both share the scale between them. The margin says what the cursor finds.

import { Chart, GUTTER } from "./chart.js";
import { Cursor } from "./cursor.js";
import { moment, timeOrigin } from "./format.js";
import { momentTicks, wholeTicks } from "./scale.js";

/**
 * Rows are { height, isLog, range(), ticks(), label, under(chart, isTime), draw(chart, isTime) }; `under` is drawn
 * below the grid. `span()` is the time shown, `peak` the highest planned load, `load` shows one. The rest is for the
 * cursor.
 */
export class ChartRows {
  margins = [];
  time = [];
  load = [];
  constructor(host, rows, { span, peak, load, ...cursor }) {
    const isPhone = matchMedia("(max-width: 760px)").matches, // One column at a time: each needs its own labels.
      cell = name => host.appendChild(Object.assign(document.createElement("div"), { className: name }));
    const chart = ({ height, isLog, range, ticks, label, under, draw }, hasAxis, isTime) =>
      new Chart(cell(isTime ? "plot" : "plot load"), {
        height, isLog, range,
        span: isTime ? span : () => [0, peak],
        foot: hasAxis ? 22 : 0,
        gutter: isTime || isPhone ? GUTTER : 0,
        draw(c) {
          c.inside(() => under(c, isTime));
          c.grid(ticks(), label);
          c.inside(() => draw(c, isTime));
          if (hasAxis && isTime) c.axis(momentTicks(span(), c.width / 70, timeOrigin.seconds), moment);
          else if (hasAxis) c.axis(wholeTicks(peak), load, "right");
        },
      });
    rows.forEach((row, i) => {
      const hasAxis = i === 0 || i === rows.length - 1; // The last row is below the edge of most windows.
      this.margins.push(cell("read"));
      this.time.push(chart(row, hasAxis, true));
      this.load.push(chart(row, hasAxis, false));
    });
    this.cursor = new Cursor(this.time, { field: host, ...cursor });
    this.loadCursor = new Cursor(this.load);
  }
  redraw() {
    for (const chart of [...this.time, ...this.load]) chart.redraw();
  }
}
