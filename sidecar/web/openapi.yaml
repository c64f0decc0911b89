openapi: 3.1.0
info:
  title: Sluice
  version: "1"
  description: >-
    The HTTP input of an edge and the HTTP API of a core. Both serve the same routes, except those with the tag `edge` or `core`.
    Any host of a core serves any request. Unknown query parameters are rejected, except where a route says otherwise. A duration has a unit, as in `500ms`, `30s` or `1d12h`.
    Later releases can add fields to responses.
servers:
  - url: /
security: [{}, {password: []}]
tags:
  - {name: send, description: Store messages.}
  - {name: work queue, description: Share a topic among the instances of a consumer group. Each message is acknowledged by itself.}
  - {name: streams, description: Follow a topic. Each stream gets all messages.}
  - {name: core, description: Only a core serves these routes.}
  - {name: edge, description: Only an edge serves these routes.}
  - {name: monitoring, description: Probes and this description.}

paths:
  /v1/topics/{topic}/messages:
    parameters: [$ref: "#/components/parameters/topic"]
    post:
      operationId: send
      tags: [send]
      summary: Store a message, a batch or records
      description: >-
        The body is one message, unless `split` is given or its type is JSON lines. Such a batch is atomic in each broker group, and has its
        attributes in its lines instead of the query. The headers `X-Sluice-Id`, `X-Sluice-Key`, `X-Sluice-Tag`, `X-Sluice-Ordering-Key`,
        `X-Sluice-Delay` and `X-Sluice-Split` override their parameters. A parameter `property.NAME` sets a property; RocketMQ's own names are
        rejected, and so is a `SLUICE_TTL` that is not a positive duration. Any other parameter becomes a property too, with the prefix
        `HTTP_QUERY_` if its name is reserved. One that is named like a credential is dropped, and a near miss of those below is rejected.
        A complete request is stored also if the client does not wait for the response. It needs `Content-Length` or chunks.
      parameters:
        - {name: id, in: query, schema: {type: string}, description: "The unique key. It is generated if absent, and cannot be combined with `split`."}
        - {name: key, in: query, schema: {type: array, items: {type: string}}, description: RocketMQ's lookup keys.}
        - {name: tag, in: query, schema: {type: string}}
        - name: ordering_key
          in: query
          schema: {type: string}
          description: Messages with one key share a queue. A property that the topic's stream names as `ordering_key` takes its place.
        - {name: delay, in: query, schema: {type: string}, description: "A duration or an RFC 3339 time, before which no consumer gets the message."}
        - name: split
          in: query
          schema: {type: string, enum: [lines, json]}
          description: >-
            `lines` stores each line that is not empty. Lines end with LF or CRLF, or with CR in a body that has no LF. `json` stores each element
            of each array, and each other value; a string is stored as its content.
        - $ref: "#/components/parameters/idempotencyKey"
      requestBody:
        content:
          application/octet-stream: {}
          application/x-ndjson: {schema: {$ref: "#/components/schemas/Line"}}
          "*/*": {}
      responses:
        "200": {$ref: "#/components/responses/Stored"}
        "202": {$ref: "#/components/responses/Stored"}
        default: {$ref: "#/components/responses/Error"}
    options:
      operationId: openCursor
      tags: [edge]
      summary: Open the cursor of a sidecar that forwards to this one
      responses:
        "204": {description: The header `Sluice-Cursor` has the cursor. Other clients get 405.}
        default: {$ref: "#/components/responses/Error"}

  /v1/topics/{topic}/groups/{group}/receive:
    parameters: [$ref: "#/components/parameters/topic", $ref: "#/components/parameters/group"]
    post:
      operationId: receive
      tags: [work queue]
      summary: Take messages, and hide them from the group's other instances
      description: >-
        It responds as soon as there is a message. A new group starts at the oldest one. A message that is not acknowledged comes again, until it
        has had the group's retries and becomes its dead letter. An ordered group gets one message of each queue at a time.
      parameters:
        - {name: max, in: query, schema: {type: integer, minimum: 1, maximum: 32, default: 1}, description: The most messages to return.}
        - {name: wait, in: query, schema: {$ref: "#/components/schemas/Duration"}, description: "How long to wait for a message: 20s by default, and at most 50s."}
        - $ref: "#/components/parameters/invisible"
      responses:
        "200":
          description: The messages, or none at the end of the wait.
          content:
            application/json:
              schema:
                type: object
                required: [messages]
                properties:
                  messages: {type: array, items: {$ref: "#/components/schemas/Received"}}
                  warning: {type: string, description: "Why an empty list may not be the whole truth. The topic does not exist, or a broker group is away or rejects what another accepts."}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/groups/{group}/ack:
    parameters: [$ref: "#/components/parameters/topic", $ref: "#/components/parameters/group"]
    post:
      operationId: acknowledgeAll
      tags: [work queue]
      summary: Finish with several messages
      description: Each handle succeeds or fails by itself, as with `/ack/{handle}`. The body may have 16 KiB.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [handles], additionalProperties: false, properties: {handles: {type: array, maxItems: 32, items: {type: string}}}}
      responses:
        "200":
          description: A result for each handle, in their order.
          headers:
            Retry-After: {schema: {type: integer}, description: Present if a result is 429 or 503. Repeat the request after so many seconds.}
          content:
            application/json:
              schema: {type: object, required: [results], properties: {results: {type: array, items: {$ref: "#/components/schemas/AckResult"}}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/groups/{group}/ack/{handle}:
    parameters: &delivery [$ref: "#/components/parameters/topic", $ref: "#/components/parameters/group", $ref: "#/components/parameters/handle"]
    post:
      operationId: acknowledge
      tags: [work queue]
      summary: Finish with a message
      description: After 204 the message does not come again, unless its broker crashes or fails over within a second. It is safe to repeat the request.
      responses: &changed
        "204": {description: Done.}
        "409": {$ref: "#/components/responses/Expired"}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/groups/{group}/extend/{handle}:
    parameters: *delivery
    post:
      operationId: extend
      tags: [work queue]
      summary: Hide a message for a new time, counted from now
      parameters: [$ref: "#/components/parameters/invisible"]
      responses: *changed
  /v1/topics/{topic}/groups/{group}/return/{handle}:
    parameters: *delivery
    post:
      operationId: giveBack
      tags: [work queue]
      summary: Return a message that has failed
      parameters:
        - name: delay
          in: query
          schema: {$ref: "#/components/schemas/Duration"}
          description: >-
            When it comes again, in at most 12h. By default the pause follows the group's retry policy: 1s, 5s, 10s, 30s, 1m, and on up to 2h.
            After the last attempt there is none.
      responses: *changed

  /v1/topics/{topic}/events:
    parameters: [$ref: "#/components/parameters/topic"]
    get:
      operationId: follow
      tags: [streams]
      summary: Stream a topic as server-sent events
      description: >-
        The data of an event is a `Message`, and its id is the position after it. Each queue comes in order. The topic need not exist yet.
        The first block has only an id, and a comment follows every 15s; skip these if your library shows them as events without data.
        After a failure, the last event has the type `error` and an `Error` as its data.
      parameters:
        - {name: from, in: query, schema: {type: string, default: last}, description: "`first`, `last` or the id of an event. It cannot be combined with `group`."}
        - {name: group, in: query, schema: {$ref: "#/components/schemas/Name"}, description: "Start at the position of this consumer group, or at the oldest message."}
        - name: commit
          in: query
          schema: {type: string, enum: [auto]}
          description: >-
            Commit the group's events once the reader's host, or a proxy in between, has received them. A reader that dies misses those that wait
            there. To miss none, post positions or use the work queue.
        - {name: Last-Event-ID, in: header, schema: {type: string}, description: It overrides `from` and the group's position.}
      responses:
        "200": {description: The stream., content: {text/event-stream: {}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/groups/{group}/position:
    parameters: [$ref: "#/components/parameters/topic", $ref: "#/components/parameters/group"]
    post:
      operationId: commit
      tags: [streams]
      summary: Move a group forward, past an event and all earlier ones
      requestBody: {required: true, description: The id of the event., content: {text/plain: {schema: {type: string}}}}
      responses:
        "204": {description: Done.}
        "202": {description: Some broker groups could not be reached. The next commit makes up for it.}
        "409": {$ref: "#/components/responses/Error", description: "At an edge, the group was reset, or the id is of other messages. Connect again."}
        default: {$ref: "#/components/responses/Error"}

  /v1/edges/{edges}/commands:
    parameters:
      - {name: edges, in: path, required: true, schema: {type: string}, example: shop-1, description: "An edge's id. To send, also a pattern such as `shop-*`, or `all`, which leave out revoked edges."}
    post:
      operationId: sendCommand
      tags: [core]
      summary: Send a command to edges, and wait for what becomes of it
      description: >-
        It needs the right to send to the topic `commands`. A command waits at the core while its edge is offline. After the timeout it can
        still arrive, unless `ttl` has ended; one that waits for a reply expires then. A reply goes only to the request that has sent the command, and not to its repeat.
      parameters:
        - {name: ttl, in: query, schema: {$ref: "#/components/schemas/Duration"}, description: The time after which no consumer gets the command. There is none by default.}
        - {name: wait, in: query, schema: {type: string, enum: [stored, consumed, reply]}, description: What to wait for at each edge.}
        - {name: timeout, in: query, schema: {$ref: "#/components/schemas/Duration"}, description: "The limit of that wait: 30s by default, and at most 10m. A proxy may give up after 1m."}
        - $ref: "#/components/parameters/idempotencyKey"
      requestBody: {required: true, content: {application/octet-stream: {}, "*/*": {}}}
      responses:
        "200": {$ref: "#/components/responses/Commands"}
        "202": {$ref: "#/components/responses/Commands"}
        "404": {$ref: "#/components/responses/Error", description: No edge matches. Nothing was sent.}
        "409": {$ref: "#/components/responses/Error", description: No matching edge can take commands. Nothing was sent.}
        default: {$ref: "#/components/responses/Error"}
    get:
      operationId: listCommands
      tags: [core]
      summary: List an edge's last commands, the oldest first
      description: It needs a right on the topic `commands`. The core answers from the edge's last report, so the edge may be offline.
      parameters:
        - {name: count, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 20}}
      responses:
        "200":
          description: The list.
          content:
            application/json:
              schema:
                type: object
                required: [edge, deleted, commands]
                properties:
                  edge: {type: string}
                  commands: {type: array, items: {$ref: "#/components/schemas/Command"}}
                  deleted: {type: integer, description: Further commands that the core has deleted before the edge fetched them.}
                  truncated: {type: boolean, description: "The core has earlier commands for the edge than `count`, or has not searched all that it has."}
                  obstacle: {type: string, description: Why the edge would not fetch a new command.}
                  unconfirmed: {type: boolean, description: It is not known yet whether the edge has a downlink.}
                  warning: {type: string, description: A broker group did not respond.}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/replies/{token}:
    parameters: [$ref: "#/components/parameters/topic", {name: token, in: path, required: true, schema: {type: string}}]
    post:
      operationId: reply
      tags: [edge]
      summary: Reply to a command, at the path in its `reply_to`
      requestBody: {content: {"*/*": {}}}
      responses:
        "204": {description: The sender of the command has the reply.}
        "410": {$ref: "#/components/responses/Error", description: The sender has left.}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/files/{name}:
    parameters:
      - $ref: "#/components/parameters/topic"
      - {name: name, in: path, required: true, schema: {type: string}, description: "Up to 255 bytes of UTF-8, without a leading dot, slashes, backslashes or control characters."}
    put:
      operationId: upload
      tags: [edge]
      summary: Store a file, which travels as small messages
      description: >-
        The body is the file, with `Content-Length` or in chunks. `Content-Encoding`, `Content-Range` and forms are rejected. The topic must go
        only to Sluice hosts and directories, and neither its stream nor its routes may drop, change or reorder messages.
        If the upload fails after pieces were stored, the receiver is told to discard them.
      parameters:
        - name: sha256
          in: query
          schema: {type: string, pattern: "^[0-9a-fA-F]{64}$"}
          description: The digest that the body must have. With it, a repeat stores nothing while the same file still waits in the spool.
      requestBody: {content: {"*/*": {}}}
      responses:
        "200": {description: The same file still waits in the spool., content: {application/json: {schema: {$ref: "#/components/schemas/FileReceipt"}}}}
        "201": {description: The whole file is on disk., content: {application/json: {schema: {$ref: "#/components/schemas/FileReceipt"}}}}
        "413": {$ref: "#/components/responses/Error", description: The uploads in progress would take more than half of the free space of the spool or the stream.}
        default: {$ref: "#/components/responses/Error"}
  /v1/topics/{topic}/relay/{path}:
    parameters:
      - $ref: "#/components/parameters/topic"
      - {name: path, in: path, required: true, schema: {type: string}, description: "The path at the shipper's server. It may have slashes, or be absent."}
    post: &relay
      operationId: relayPost
      tags: [edge]
      summary: Store a log or metrics shipper's whole request, for an HTTP upstream to replay
      requestBody: {content: {"*/*": {}}}
      responses:
        "503": {$ref: "#/components/responses/Error", description: "The request cannot be stored now, or its path is neither a known API's write nor in `relay_paths`."}
        default: {description: The response that the shipper's own server would give.}
    put: {<<: *relay, operationId: relayPut}

  /healthz:
    get:
      operationId: health
      tags: [monitoring]
      summary: Tell whether the process makes progress
      responses:
        "200": {description: "It does. At an edge, a client that may read the status gets it as the body."}
        "503": {description: "It is stuck, and a restart may help."}
  /readyz:
    get:
      operationId: readiness
      tags: [monitoring]
      summary: Tell a load balancer whether this host can serve now
      description: An edge can if its spool takes messages. A host of a core can if it reaches a name server, and a master that serves.
      responses:
        "200": {description: It can.}
        "503": {description: "It cannot. A client that has logged in or is on this host gets the `reason`."}
  /v1/status:
    get:
      operationId: status
      tags: [edge]
      summary: Get the report of `sluice status --json`
      responses:
        "200": {description: The report., content: {application/json: {schema: {type: object}}}}
        default: {$ref: "#/components/responses/Error"}
  /metrics:
    get:
      operationId: metrics
      tags: [edge]
      summary: Get the metrics in Prometheus's format
      responses:
        "200": {description: The metrics., content: {text/plain: {}}}
        default: {$ref: "#/components/responses/Error"}
  /openapi.yaml:
    get: {operationId: describeInYAML, tags: [monitoring], summary: Get this description, responses: {"200": {description: It needs no login.}}}
  /openapi.json:
    get: {operationId: describeInJSON, tags: [monitoring], summary: Get this description, responses: {"200": {description: It needs no login.}}}

components:
  securitySchemes:
    password: {type: http, scheme: basic, description: "Needed if there are users. A core takes it from another host only over TLS."}
  parameters:
    topic: {name: topic, in: path, required: true, schema: {$ref: "#/components/schemas/Name"}, example: readings}
    group: {name: group, in: path, required: true, schema: {$ref: "#/components/schemas/Name"}, example: billing, description: The consumer group.}
    handle: {name: handle, in: path, required: true, schema: {type: string}, description: The `handle` of a received message. It stays the same when its time is extended.}
    invisible:
      name: invisible
      in: query
      schema: {$ref: "#/components/schemas/Duration"}
      description: "How long a message stays hidden: 30s by default, and from 1s to 12h."
    idempotencyKey:
      name: Idempotency-Key
      in: header
      schema: {type: string, minLength: 1}
      description: >-
        Up to 255 bytes, bare or quoted, and unique for a user and topic. A repeat stores only what is missing, and gets the first receipts with the header
        `Idempotent-Replayed: true`. The same key with another request gets 422, also if a pattern matches other edges by then.

  responses:
    Error:
      description: >-
        400, 411, 413, 415 and 431: the request is malformed, has no length, is too large or has an unsupported format, and nothing is stored.
        401: it has no credentials. 403: they are wrong, or lack a right. 404: there is no such topic, group, edge or path. 405: the method is wrong.
        422: the `Idempotency-Key` belongs to another request. 429: a limit is reached, or the body came too slowly.
        503 with code 14: a stream or disk is full, a disk has failed, or no master serves. 503 with another code, or with "the outcome is unknown":
        the messages may be stored.
      headers:
        Retry-After: {schema: {type: integer}, description: "Present exactly if it is right to repeat the request, here or at another host, after so many seconds."}
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    Expired:
      description: The delivery has ended. Unless it was acknowledged, the message comes again with another handle.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    Stored:
      description: The messages are stored. With 202 the upstream has not acknowledged them in time; do not send them again.
      content:
        application/json:
          schema:
            oneOf: [$ref: "#/components/schemas/Receipt", $ref: "#/components/schemas/BatchReceipt", $ref: "#/components/schemas/SplitReceipt"]
    Commands:
      description: The command was sent. The status is 200 if `complete` is true, and else 202; do not send it again.
      content:
        application/json:
          schema:
            type: object
            required: [complete, commands]
            properties:
              complete: {type: boolean, description: "Each edge has got as far as `wait` asks. Skipped edges make it false, except under `all`."}
              commands: {type: array, items: {$ref: "#/components/schemas/SentCommand"}}
              skipped:
                type: array
                description: The matching edges that cannot take commands.
                items: {type: object, required: [edge, note], properties: {edge: {type: string}, note: {type: string}}}

  schemas:
    Name: {type: string, pattern: "^[%|a-zA-Z0-9_-]+$"}
    Duration: {type: string, pattern: "^([0-9.]+ ?[a-zA-Zµ]+ ?)+$|^0$", examples: [30s]}
    Level: {type: string, enum: [memory, written, flushed, upstream], description: How safe a message is.}
    Warning: {type: string, description: "At a core, why no edge will take a message of the topic `commands`. It is stored all the same."}
    Properties: {type: object, additionalProperties: {type: string}}
    Error:
      type: object
      required: [error, code]
      properties:
        error: {type: string}
        code: {type: integer, description: RocketMQ's response code.}
    AckResult:
      type: object
      description: The response that the handle would have got alone. Unless the status is 204, it has the fields of an `Error`.
      required: [status]
      properties:
        status: {type: integer, description: "204: done. 409: the delivery has ended. 400: the handle is not one of this topic and group."}
        error: {type: string}
        code: {type: integer}
    Line:
      type: object
      description: One line of a batch. It has either `body` or `body_base64`. A field that is null counts as absent.
      properties:
        body: {description: "A string is stored as its content, and any other value as JSON."}
        body_base64: {type: string, contentEncoding: base64}
        id: {type: string}
        key: {type: [string, array], items: {type: string}}
        tag: {type: string}
        ordering_key: {type: string}
        delay: {type: string}
        properties: {$ref: "#/components/schemas/Properties"}
    Receipt:
      type: object
      description: If retention has deleted the message of a repeated request, the queue and offset are -1, and a generated id is empty.
      required: [id, queue, offset]
      properties:
        id: {type: string}
        broker: {type: string, description: "At a core, the broker group of the queue."}
        queue: {type: integer}
        offset: {type: integer, format: int64}
        level: {$ref: "#/components/schemas/Level"}
        warning: {$ref: "#/components/schemas/Warning"}
    BatchReceipt:
      type: object
      required: [messages]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Receipt"}}
        level: {$ref: "#/components/schemas/Level"}
        warning: {$ref: "#/components/schemas/Warning"}
    SplitReceipt:
      type: object
      required: [count]
      properties:
        count: {type: integer}
        level: {$ref: "#/components/schemas/Level"}
        warning: {$ref: "#/components/schemas/Warning"}
    FileReceipt:
      type: object
      required: [name, size, sha256, repeated]
      properties:
        name: {type: string}
        size: {type: integer, description: In bytes.}
        sha256: {type: string}
        repeated: {type: boolean, description: "Nothing was stored, because the same file still waits in the spool."}
    Message:
      type: object
      required: [id, queue, offset, time, stored]
      properties:
        id: {type: string, description: The same in every delivery.}
        origin: {type: string, description: The edge at which a forwarded message entered.}
        broker: {type: string, description: "At a core, the broker group of the queue."}
        queue: {type: integer}
        offset: {type: integer, format: int64}
        time: {type: integer, format: int64, description: "When it was produced at its site, in milliseconds since 1970. The same in every delivery."}
        stored: {type: integer, format: int64, description: "When this server stored this copy, in milliseconds since 1970."}
        key: {type: string}
        tag: {type: string}
        ordering_key: {type: string}
        properties: {$ref: "#/components/schemas/Properties"}
        body: {type: string, description: Present if the body is UTF-8.}
        body_base64: {type: string, contentEncoding: base64, description: Present if it is not.}
        compressed: {type: boolean, description: "The body is as its producer has compressed it, because it is broken or too large."}
        reply_to: {type: string, description: "At an edge, the path for the reply to a command."}
        jumps: {type: array, items: {$ref: "#/components/schemas/Jump"}, description: "In a stream, where the position has moved since the last message without reading."}
    Received:
      description: In a retry of a group that is not ordered, `queue`, `offset` and `stored` are those of the retry.
      allOf:
        - $ref: "#/components/schemas/Message"
        - type: object
          required: [handle, attempt]
          properties:
            handle: {type: string}
            attempt: {type: integer, minimum: 1}
    Jump:
      type: object
      required: [cause, queue, from, to]
      properties:
        cause:
          type: string
          enum: [deleted, reset, restored]
          description: The messages in between are gone; an operator has reset the group; or the store has lost messages that the reader had.
        broker: {type: string}
        queue: {type: integer}
        from: {type: integer, format: int64, description: "The offset that would have been next, or -1 if that was in another spool."}
        to: {type: integer, format: int64}
    Command:
      type: object
      required: [id, state, broker, queue, offset]
      properties:
        id: {type: string}
        state: {type: string, enum: [waiting, stored, consumed, expired, refused, missed, unknown]}
        note: {type: string, description: Explains the state.}
        to: {type: string, description: Its tag.}
        sent: {type: string, format: date-time}
        body: {type: string, description: "In a list, its first 256 bytes, for a user who may consume `commands`."}
        broker: {type: string}
        queue: {type: integer}
        offset: {type: integer, format: int64}
    SentCommand:
      allOf:
        - $ref: "#/components/schemas/Command"
        - type: object
          required: [edge]
          properties:
            edge: {type: string}
            reply: {type: string, description: Present if the edge has replied in UTF-8.}
            reply_base64: {type: string, contentEncoding: base64, description: Present if it has replied otherwise.}
