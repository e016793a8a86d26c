// For scripts that import from jslib.k6.io. The expected values are those of the original libraries in k6.
import { check } from 'k6';
import { Counter } from 'k6/metrics';

const agreed = new Counter('agreed');

// Fails the run unless so many comparisons hold, so an exception that skips some fails it, too.
export const expecting = (count) => ({ agreed: [`count==${count}`] });

export function same(name, actual, expected) {
  const [own, wanted] = [actual, expected].map((value) => JSON.stringify(value));
  agreed.add(check(null, { [name]: own === wanted }) ? 1 : 0);
  if (own !== wanted) console.error(`${name}: expected ${wanted}, found ${own}`);
}

export function throws(work) {
  try {
    work();
    return false;
  } catch {
    return true;
  }
}
