// GraphQL Yoga, with subscriptions over server-sent events and over WebSocket.
const { createServer } = require('node:http');
const { GraphQLError } = require('graphql');
const { useServer } = require('graphql-ws/use/ws');
const { createSchema, createYoga } = require('graphql-yoga');
const { WebSocketServer } = require('ws');
const { listen, log } = require('./logged.cjs');

const counting = (name, count, resolve = (n) => n) => ({
  async *subscribe() {
    log('subscribed', name);
    for (let n = 1; n <= count; n++) yield n;
  },
  resolve,
});
const schema = createSchema({
  typeDefs: `type Product { price: Float } type Query { product(id: ID!): Product }
    type Subscription { price: Int, bad: Int, short: Int, none: Int }`,
  resolvers: {
    Query: { product: () => ({ price: 2.5 }) },
    Subscription: {
      price: counting('price', 5),
      short: counting('short', 1),
      none: counting('none', 0),
      bad: counting('bad', 5, (n) => {
        if (n > 1) throw new GraphQLError('the feed is down');
        return n;
      }),
    },
  },
});
const http = createServer(createYoga({ schema, logging: false }));
const onConnect = ({ connectionParams }) => {
  log(connectionParams?.token === 'bad' ? 'refused' : 'connected');
  return connectionParams?.token !== 'bad';
};
useServer({ schema, onConnect }, new WebSocketServer({ server: http, path: '/graphql' }));
listen(http);
