//! A large argument that VUs share behaves like a copy of their own.

use serde_json::json;

use super::*;
use crate::SharedJson;

/// It has a large array of objects, a large object, and a small one.
fn large_json(users: usize) -> String {
    let user = |id: usize| json!({ "id": id, "token": "x".repeat(900), "cart": { "items": [id] } });
    let tokens: serde_json::Map<_, _> =
        (0..100).map(|id| (format!("user \"{id}\""), json!("é".repeat(500)))).collect();
    json!({ "shop": { "open": true }, "tokens": tokens, "users": Vec::from_iter((0..users).map(user)) })
        .to_string()
}

fn shared(json: String) -> Arc<SharedJson> {
    Arc::new(SharedJson::new(json).unwrap())
}

#[test]
fn code_sees_the_same_as_in_a_parsed_copy() {
    let json = large_json(400);
    let argument = shared(json.clone());
    for code in [
        "return [Array.isArray(data.users), data.users.length, 400 in data.users, '01' in data.users]",
        "return [Object.keys(data), Object.keys(data.tokens), Object.keys(data.users).length]",
        "return [data.tokens['user \"7\"'], data.tokens.missing, data.hasOwnProperty('shop'), data.users.at(-1)]",
        "data.users[3].cart.items.push(9); readAll(); data.shop.open = false",
        "const user = data.users[3]; readAll(); user.id = 'late'; return user === data.users[3]",
        "const user = data.users[3]; readAll(); return data.users.indexOf(user)",
        "data.users[3].self = data.users[3]; readAll(); delete data.users[3].self.self",
        "return [data.users.pop().id, data.users.shift().id, data.users.push(1), data.users.splice(5, 2).length]",
        "data.users.length = 2; data.users.length = 5; return [3 in data.users, Object.keys(data.users)]",
        "data.users.sort((a, b) => b.id - a.id); data.users[0] = 'first'; delete data.users[1]",
        "delete data.tokens['user \"1\"']; data.tokens['user \"1\"'] = 1; data.tokens['user \"0\"'] = 0; data.more = 2",
        "Object.freeze(data.users); return [Object.isFrozen(data.users), Reflect.set(data.users, 0, 1)]",
        "return [{ ...data.tokens }, [...data.users].length, data.users.filter((user) => user.id < 2)]",
    ] {
        let script = format!(
            "exports.default = (data) => {{
               const readAll = () => data.users.forEach((user) => user.id);
               const result = (() => {{ {code} }})();
               globalThis.seen = JSON.stringify([result, data]);
             }};
             exports.seen = () => seen"
        );
        let program =
            program(&script, Limits { stretch: Duration::from_secs(600), ..Limits::default() })
                .unwrap();
        let [mut copying, mut sharing] = [1, 2].map(|number| vu(&program, number, &Rc::default()));

        copying.call("default", Some(json.as_str().into()), false).unwrap();
        sharing.call_with_shared("default", &argument).unwrap();

        let [copied, shared] = [copying, sharing].map(|mut vu| {
            finish(&mut vu).unwrap_or_else(|error| panic!("{code}: {error}"));
            vu.call("seen", None, true).unwrap();
            finish(&mut vu).unwrap().unwrap()
        });
        assert!(copied == shared, "{code}");
    }
}

#[test]
fn a_vu_reads_more_than_its_memory_and_keeps_only_its_own_changes() {
    let script = "exports.default = (data) => {
        data.users[0].id += __VU;
        let chars = 0;
        for (const user of data.users) chars += user.token.length;
        console.log(data.users[0].id, chars);
    }";
    let limits = Limits { memory: 2 << 20, stretch: Duration::from_secs(600) };
    let program = program(script, limits).unwrap();
    let argument = shared(large_json(5_000));
    let lines = Rc::default();
    let mut vus = [1, 10].map(|number| vu(&program, number, &lines));

    for turn in [0, 1, 0] {
        vus[turn].call_with_shared("default", &argument).unwrap();
        finish(&mut vus[turn]).unwrap();
    }

    let lines = lines.borrow();
    let logged = lines.iter().map(|line| line.rsplit(": ").next().unwrap());
    assert_eq!(Vec::from_iter(logged), ["1 4500000", "10 4500000", "2 4500000"]);
}
