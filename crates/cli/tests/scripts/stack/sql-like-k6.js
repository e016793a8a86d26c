// The types of xk6-sql. The expected values are from the source of lib/pq and of go-sql-driver/mysql.
import { check } from 'k6';
import sql from 'k6/x/sql';
import mysql from 'k6/x/sql/driver/mysql';
import postgres from 'k6/x/sql/driver/postgres';

export const options = { thresholds: { checks: ['rate==1'] }, ext: { hyperscale: { likeK6: true } } };

const UUID = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11';
const BINARY = [0, 92, 255];
const bytes = (text) => [...new TextEncoder().encode(text)];

const POSTGRES = [
  ["'kettle'::varchar", 'kettle'],
  ['7::int8', 7],
  ['1.5::float8', 1.5],
  ['true', true],
  ['NULL::uuid', null],
  [`'${UUID}'::uuid`, bytes(UUID)],
  ['1.50', bytes('1.50')],
  [`'{"text":"ü"}'::json`, bytes('{"text":"ü"}')],
  ['ARRAY[1,2]', bytes('{1,2}')],
  ["'\\x005cff'::bytea", BINARY],
  ["'2024-05-01'::date", '2024-05-01T00:00:00Z'],
  ["'2024-05-01 10:20:30.5'::timestamp", '2024-05-01T10:20:30.5Z'],
  ["'10:20:30+02'::timetz", '0000-01-01T10:20:30+02:00'],
];
const MYSQL = [
  ["'kettle'", bytes('kettle')],
  ['7', 7],
  ['1.5e0', 1.5],
  ['NULL', null],
  ['1.50', bytes('1.50')],
  ["x'005cff'", BINARY],
  ["DATE '2024-05-01'", bytes('2024-05-01')],
];

const valueOf = (db, expression, ...values) => db.query(`SELECT ${expression} AS v`, ...values)[0].v;
const equals = (actual, expected) => JSON.stringify(actual) === JSON.stringify(expected);

function checkTypes(db, cases, mark) {
  for (const [expression, expected] of cases) {
    // A query with a parameter is prepared, and MySQL then has another format for rows.
    const values = [valueOf(db, expression), valueOf(db, `${mark} AS other, ${expression}`, 'x')];
    check(values, { [expression.replaceAll('::', ' as ')]: () => equals(values, [expected, expected]) });
  }
}

function checkPostgres() {
  const db = sql.open(postgres, __ENV.SOURCE);
  checkTypes(db, POSTGRES, '$1::text');

  const json = valueOf(db, `'"a\\nb"'::jsonb`);
  check(null, {
    'NaN is a number': () => Number.isNaN(valueOf(db, "'NaN'::float8")),
    'a UUID can be bound again': () => valueOf(db, '$1::uuid::text', valueOf(db, `'${UUID}'::uuid`)) === UUID,
    'JSON can be bound again': () => equals(valueOf(db, '$1::jsonb', json), json),
    'binary data can be bound': () => valueOf(db, "$1::text || encode($2, 'hex')", 'x', new Uint8Array(BINARY).buffer) === 'x005cff',
  });

  db.exec("SET bytea_output = 'escape'");
  check(null, { 'the old format of bytea': () => equals(valueOf(db, "'\\x61005cff'::bytea"), [97, ...BINARY]) });
}

function checkMysql() {
  const db = sql.open(mysql, __ENV.SOURCE);
  checkTypes(db, MYSQL, '?');

  const parsing = sql.open(mysql, `${__ENV.SOURCE}?parseTime=true`);
  check(null, {
    'text is read as in the examples': () => String.fromCharCode(...valueOf(db, "'kettle'")) === 'kettle',
    'binary data can be bound': () => equals(valueOf(db, 'hex(?)', new Uint8Array(BINARY)), bytes('005CFF')),
    parseTime: () => valueOf(parsing, "TIMESTAMP '2024-05-01 10:20:30.500'") === '2024-05-01T10:20:30.5Z',
  });
}

export default __ENV.SOURCE.includes('tcp(') ? checkMysql : checkPostgres;
