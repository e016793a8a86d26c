//! The schemas that servers have sent through reflection.

use std::rc::Rc;

use prost_reflect::{DescriptorPool, ServiceDescriptor};

use crate::grpc::channel::Server;
use crate::grpc::method::Method;
use crate::grpc::schema::with_types_of;

#[derive(Default)]
pub(super) struct ReflectedSchemas(Vec<ReflectedSchema>);

/// What a server was asked to describe.
#[derive(PartialEq, Eq)]
pub(super) enum Scope {
    /// All the services that it lists.
    Server,
    Service(String),
}

struct ReflectedSchema {
    server: Rc<Server>,
    scope: Scope,
    pool: DescriptorPool,
    /// The latest combination with a script's files, which is too slow to repeat for each call.
    combined: Option<Combination>,
}

struct Combination {
    local_types: DescriptorPool,
    pool: DescriptorPool,
}

impl ReflectedSchemas {
    pub(super) fn has(&self, server: &Server, scope: &Scope) -> bool {
        self.0.iter().any(|schema| schema.server.has_same_schema(server) && schema.scope == *scope)
    }

    pub(super) fn add(&mut self, server: &Rc<Server>, scope: Scope, pool: DescriptorPool) {
        self.0.push(ReflectedSchema { server: Rc::clone(server), scope, pool, combined: None });
    }

    /// Returns a method's service, from the schema with the most types.
    pub(super) fn service_of(&mut self, method: &Method) -> Option<ServiceDescriptor> {
        let candidates = self.0.iter_mut().filter(|schema| {
            schema.server.has_same_schema(&method.server)
                && schema.pool.get_service_by_name(&method.service).is_some()
        });
        let schema = candidates.max_by_key(|schema| schema.scope == Scope::Server)?;

        let pool = match &method.local_types {
            Some(local_types) => schema.combined_with(local_types),
            None => &schema.pool,
        };
        pool.get_service_by_name(&method.service)
    }
}

impl ReflectedSchema {
    fn combined_with(&mut self, local_types: &DescriptorPool) -> &DescriptorPool {
        self.combined.take_if(|combined| combined.local_types != *local_types);

        let combined = self.combined.get_or_insert_with(|| Combination {
            local_types: local_types.clone(),
            pool: with_types_of(self.pool.clone(), local_types),
        });
        &combined.pool
    }
}
