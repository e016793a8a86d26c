//! Handles that keep a realm and its values alive.

use std::rc::Rc;

use rquickjs::{Context, Ctx, Function, Object, Persistent};

use crate::ticker::Ticker;

/// One QuickJS runtime with one set of builtins and one copy of the script's code.
#[derive(Clone)]
pub(crate) struct Realm {
    pub(crate) context: Context,
    pub(crate) ticker: Rc<Ticker>,
}

/// A JavaScript value that outlives its `Ctx`. The order of the fields drops it before its realm.
#[derive(Clone)]
pub(crate) struct PersistentValue<T> {
    pub(crate) value: Persistent<T>,
    pub(crate) realm: Realm,
}

impl PersistentValue<Function<'static>> {
    pub(crate) fn get<'js>(&self, ctx: &Ctx<'js>) -> rquickjs::Result<Function<'js>> {
        self.value.clone().restore(ctx)
    }

    /// Keeps an object for later. It must belong to this function's realm.
    pub(crate) fn persist_in_same_realm(
        &self,
        object: Object<'_>,
    ) -> PersistentValue<Object<'static>> {
        let value = Persistent::save(&object.ctx().clone(), object);
        PersistentValue { value, realm: self.realm.clone() }
    }
}

impl PersistentValue<Object<'static>> {
    pub(crate) fn get<'js>(&self, ctx: &Ctx<'js>) -> rquickjs::Result<Object<'js>> {
        self.value.clone().restore(ctx)
    }
}
