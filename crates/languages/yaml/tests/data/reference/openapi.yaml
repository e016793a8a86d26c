openapi: 3.0.3
paths:
  /products/{id}:
    get:
      operationId: getProduct
      responses:
        200:
          description: The product
