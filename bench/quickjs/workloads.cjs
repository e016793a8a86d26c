// For each group of patches that saves time, a piece of work that load tests do in every iteration.

const products = Array.from({ length: 20 }, (_, id) => ({ id, name: `Product ${id}`, price: id + 0.5, tags: ['new'] }));
const productsJson = JSON.stringify(products);
const page = `${'<li class="item">A product</li>\n'.repeat(300)}<input name="csrf" value="4f2a">`;

exports['json-parse'] = () => JSON.parse(productsJson);

exports['plain-data'] = () => [JSON.stringify(products), Object.keys(products[0])];

exports['shape-cache'] = () => [
  { headers: { Accept: 'application/json', Authorization: 'Bearer 4f2a' }, tags: { page: 'cart' } },
  { 'has products': () => products.length > 0, 'has a page': () => page !== '' },
];

// This group matters only if an iteration allocates more than fits into the arenas that are in use anyway.
exports['spare-arenas'] = () => [JSON.parse(productsJson), JSON.parse(productsJson)];

exports.inlining = () => {
  let total = 0;
  for (const product of products) {
    if (product.tags.length > 0) total += product.price;
  }
  return total;
};

/** @param {(...values: unknown[]) => void} host */
exports['context-release'] = (host) => host('GET', '/products', null, products);

exports['regex-prefix'] = () => /name="csrf" value="(.*?)"/.exec(page);
