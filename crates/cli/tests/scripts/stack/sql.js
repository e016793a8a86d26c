import step from 'hyperscale/sql';
import { check } from 'k6';
import sql from 'k6/x/sql';
import mysql from 'k6/x/sql/driver/mysql';
import postgres from 'k6/x/sql/driver/postgres';

const isMysql = __ENV.SOURCE.includes('tcp(');
const db = sql.open(isMysql ? mysql : postgres, __ENV.SOURCE);
const mark = isMysql ? '?' : '$1';

export const options = { vus: 2, iterations: 6, thresholds: { checks: ['rate==1'] } };

export function setup() {
  db.exec('CREATE TABLE people (id serial, name text); CREATE TABLE other (id int)');
}

export default function () {
  const name = `O'Brien ü ${__VU} ${__ITER}`;
  const added = db.exec(`INSERT INTO people (name) VALUES (${mark})`, name);
  const rows = db.query(`SELECT id, name FROM people WHERE name = ${mark}`, name);
  let error;
  try {
    db.query('SELECT * FROM nothing');
  } catch ({ message }) {
    error = message;
  }
  check(null, {
    added: () => added.rowsAffected() === 1 && (!isMysql || added.lastInsertId() === rows[0].id),
    read: () => rows.length === 1 && rows[0].name === name,
    exact: () => JSON.stringify(db.query('SELECT 1234567890123456789 AS a, 1.50 AS b')) === '[{"a":"1234567890123456789","b":1.5}]',
    refused: () => error.includes('nothing'),
  });
}

export function teardown() {
  db.exec('CREATE TABLE times (at timestamp)');
  db.exec(`INSERT INTO times VALUES (${mark})`, new Date());
  let error = '';
  try {
    db.query("SELECT repeat('a', 3000000) FROM people");
  } catch ({ message }) {
    error = message;
  }
  check(error, { large: () => error.includes('too large') });
  if (isMysql) {
    const large = step.call({ url: `mysql://${__ENV.SOURCE.replace(/tcp\((.*)\)/, '$1')}`, query: "SELECT repeat('a', 3000000) FROM people" });
    try {
      error = String(large.body);
    } catch ({ message }) {
      error = message;
    }
    check(error, { 'only reading fails': () => large.ok && error.includes('too large') });
  }
  db.close();
}
