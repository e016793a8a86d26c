// Images, sound, video, and other embedded content.
'use strict';
const { elementsOf } = require('../element.js');
const { ROOT } = require('../nodes.js');
const { choice, crossOrigin, descendants, flag, flags, integer, integers, referrerPolicy, text, texts, url } =
  require('./readers.js');
const { dom } = host;

/** @typedef {import('../element.js').Reader} Reader */

const src = url('src');
const player = {
  ...texts('mediaGroup'),
  ...flags('autoplay controls loop muted'),
  crossOrigin,
  src,
  currentSrc: text('src'),
  defaultMuted: flag('muted'),
  preload: choice('preload', 'auto', 'metadata none'),
  textTracks: descendants('track'),
};

/** @type {Record<string, Record<string, Reader>>} */
module.exports = {
  audio: player,
  video: player,
  source: { ...texts('keySystem media sizes srcset type'), src },
  track: {
    ...texts('label srclang'),
    ...flags('default'),
    src,
    kind: choice('kind', 'subtitle', 'captions descriptions chapters metadata'),
  },
  img: {
    ...texts('alt name sizes srcset useMap'),
    ...flags('isMap'),
    ...integers('height width'),
    crossOrigin,
    referrerPolicy,
    src,
    currentSrc: src,
  },
  map: {
    ...texts('name'),
    areas: descendants('area'),
    // k6 links images to the ID of a map, not to its name.
    images(page, id) {
      const name = dom.attribute(page.doc, id, 'id');
      const users = name === undefined ? [] : dom.find(page.doc, [ROOT], 'img, object');
      return elementsOf(page, users.filter((user) => dom.attribute(page.doc, user, 'usemap') === `#${name}`));
    },
  },
  canvas: { height: integer('height', 150), width: integer('width', 150) },
  embed: texts('height src type width'),
  iframe: { ...texts('height name width'), ...flags('allowfullscreen'), referrerPolicy, src },
  param: texts('name value'),
};
