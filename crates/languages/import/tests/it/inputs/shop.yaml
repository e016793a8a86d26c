openapi: 3.0.3
servers: [ { url: "http://shop.example/v1" } ]
security: [ { key: [] } ]
paths:
  /carts/{id}:
    get:
      parameters: [ { name: id, in: path, required: true, schema: { type: integer } } ]
      responses: { "200": { description: a cart } }
  /carts:
    post:
      requestBody: { content: { application/json: { schema: { $ref: "#/components/schemas/Cart" } } } }
      responses:
        "201": { description: new, content: { application/json: { schema: { $ref: "#/components/schemas/Cart" } } } }
components:
  securitySchemes: { key: { type: http, scheme: bearer } }
  schemas:
    Cart:
      type: object
      required: [ owner ]
      properties: { id: { type: integer, readOnly: true }, owner: { type: string, example: ann }, next: { $ref: "#/components/schemas/Cart" } }
