openapi: 3.0.3
info:
  title: weir
  version: "1"
  description: Record raw usage as CloudEvents 1.0, and read its totals. A relay serves this at usage.ingest.listen.
servers:
  - url: /
    description: A relay of one database.
  - url: /databases/{label}
    description: A relay of several databases.
    variables:
      label: {default: main, description: The label of the tenant's database.}
security:
  - token: []
paths:
  /v1/events:
    post:
      operationId: recordEvents
      summary: Record events
      description: >-
        An event counts once, however often it is sent. If there is no response, send the same request again. In binary
        mode, the attributes are ce- headers and the body is the data. OpenMeter's path /api/v1/events works too.
      parameters:
        - {name: Content-Encoding, in: header, schema: {type: string, enum: [identity, gzip, x-gzip]}}
        - {name: ce-specversion, in: header, schema: {type: string, enum: ["1.0"]}}
        - {name: ce-source, in: header, schema: {type: string}}
        - {name: ce-id, in: header, schema: {type: string}}
        - {name: ce-type, in: header, schema: {type: string}}
        - {name: ce-subject, in: header, schema: {type: string}}
        - {name: ce-time, in: header, schema: {type: string, format: date-time}}
      requestBody:
        content:
          application/cloudevents+json:
            schema: {$ref: "#/components/schemas/Event"}
          application/cloudevents-batch+json:
            schema: {$ref: "#/components/schemas/Events"}
          application/json:
            schema:
              anyOf:
                - $ref: "#/components/schemas/Event"
                - $ref: "#/components/schemas/Events"
                - $ref: "#/components/schemas/Data"
      responses:
        "204": {description: All events are committed.}
        "400":
          description: The events in refused aren't recorded, and all others are. Without that list, none is.
          content: &error
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401": &unauthorized {description: The token is missing or wrong., content: *error}
        "404": &unrouted {description: The path names no database of this relay., content: *error}
        "413": {description: The request is too large or has too many events., content: *error}
        "415": {description: weir doesn't read this content type or encoding., content: *error}
        "429":
          description: Too many events are waiting. Send the request again.
          content: *error
          headers: &retry
            Retry-After: {description: Seconds to wait., required: true, schema: {type: integer}}
        "503": &away {description: The database is away. Send the request again., content: *error, headers: *retry}
  /v1/usage:
    get:
      operationId: getUsage
      summary: Read a tenant's counted usage
      parameters:
        - &tenant {name: tenant, in: query, required: true, schema: {type: string}}
        - {name: meter, in: query, description: Defaults to all meters., schema: {type: string}}
        - name: by
          in: query
          description: With period, the response has the whole billing periods with usage that overlap from and to.
          schema: {type: string, enum: [hour, day, month, period], default: day}
        - name: from
          in: query
          description: Defaults to the start of the month, or of the billing period.
          schema: &time {type: string, format: date-time}
        - {name: to, in: query, description: Exclusive., schema: *time}
        - {name: zone, in: query, description: A name such as Asia/Kolkata., schema: {type: string, default: UTC}}
        - {name: group, in: query, description: One of the meter's dimensions., schema: {type: string}}
      responses:
        "200":
          description: Up to 10,000 totals, ordered by time, meter and group.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Usage"}
        "400": &wrong {description: A parameter is missing or wrong., content: *error}
        "401": *unauthorized
        "403": &forbidden {description: The token is limited to other tenants., content: *error}
        "404": *unrouted
        "503": *away
  /v1/usage/so-far:
    get:
      operationId: getUsageSoFar
      summary: Read a tenant's usage in a billing period
      description: It covers all databases, and includes events that were recorded a moment ago.
      parameters:
        - *tenant
        - {name: meter, in: query, required: true, schema: {type: string}}
        - {name: at, in: query, description: A time in the period. Defaults to now., schema: *time}
      responses:
        "200":
          description: The total and its period.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/SoFar"}
        "400": *wrong
        "401": *unauthorized
        "403": *forbidden
        "409": {description: The databases have different periods or usage that doesn't add up., content: *error}
        "503": *away
  /v1/openapi.json:
    get:
      operationId: getDescription
      summary: Read this description
      security: []
      responses:
        "200":
          description: The OpenAPI document.
          content:
            application/json:
              schema: {type: object}
components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: A token of usage.ingest.token_file.}
  schemas:
    Event:
      type: object
      required: [specversion, source, id, type, subject]
      properties:
        specversion: {type: string, enum: ["1.0"]}
        source: {type: string, minLength: 1, maxLength: 255, description: Who gives the ids.}
        id: {type: string, minLength: 1, maxLength: 255, description: Identifies the event among those of its source.}
        type: {type: string, minLength: 1, description: The name or the from_type of a meter.}
        subject: {type: string, minLength: 1, description: The tenant.}
        time: {type: string, format: date-time, nullable: true, description: Defaults to the time of arrival.}
        datacontenttype: {type: string, description: Defaults to application/json.}
        data: {$ref: "#/components/schemas/Data"}
        data_base64: {type: string, format: byte}
    Events: {type: array, items: {$ref: "#/components/schemas/Event"}}
    Data:
      type: object
      nullable: true
      description: Other fields are only for a meter that has a value_field, or counts events.
      additionalProperties: true
      properties:
        value:
          description: Defaults to 1, while null counts as 0. A string is exact.
          nullable: true
          oneOf: [{type: string}, {type: number}]
        dimensions: {type: object, additionalProperties: true}
        key: {type: string, description: What a unique meter counts or a level belongs to.}
    Decimal: {type: string, pattern: '^-?[0-9]+(\.[0-9]+)?$', description: An exact number.}
    Usage:
      type: object
      required: [usage]
      properties:
        usage: {type: array, items: {$ref: "#/components/schemas/Total"}}
        warning: {type: string, description: Why the totals aren't quite what was asked for.}
    Total:
      type: object
      required: [from, meter, rows, total]
      properties:
        from: *time
        to: {type: string, format: date-time, description: The end of a billing period.}
        meter: {type: string}
        group: {type: string, description: The dimension's value. Missing for usage that has none.}
        rows: {type: integer, format: int64}
        total: {$ref: "#/components/schemas/Decimal"}
    SoFar:
      type: object
      required: [total, begins, ends]
      properties:
        total: {$ref: "#/components/schemas/Decimal"}
        begins: *time
        ends: *time
    Error:
      type: object
      required: [error]
      properties:
        error: {type: string}
        refused: {type: array, items: {$ref: "#/components/schemas/Refusal"}}
    Refusal:
      type: object
      required: [index, error]
      properties:
        index: {type: integer, description: The event's place in the request. The first is 0.}
        id: {type: string}
        error: {type: string}
