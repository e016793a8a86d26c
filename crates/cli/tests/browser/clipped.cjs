// Finds content that a reader cannot see without scrolling sideways.
"use strict";

/** The widths of a phone, a laptop and a desktop monitor. */
exports.WIDTHS = [390, 1366, 1920];

/**
 * Runs in the browser. Describes each element that leaves the window, or is narrower than its content.
 * @returns {string[]}
 */
exports.clippedElements = () => {
  const clipped = [];
  for (const element of document.querySelectorAll("main *")) {
    // Text for screen readers is hidden on purpose, and a select shows its whole options when it opens.
    if (!element.checkVisibility() || element.closest(".sr, option, svg")) continue;

    const { left, right } = element.getBoundingClientRect();
    const leavesWindow = left < -1 || right > document.documentElement.clientWidth + 1;
    const hidesOverflow = getComputedStyle(element).overflowX !== "visible" && !element.matches("select");
    const mustFit = hidesOverflow || element.matches("th, td, dd, li");
    if (leavesWindow || (mustFit && element.scrollWidth > element.clientWidth + 1)) {
      clipped.push(`${element.localName} in #${element.closest("[id]")?.id}: ${element.textContent.slice(0, 60)}`);
    }
  }
  return clipped;
};
