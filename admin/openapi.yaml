openapi: 3.0.3
info:
  title: rlserver administration
  version: "1"
  description: |
    The routes below /v1 of `--admin-addr`. The status page and the subcommands of rlserver use them.

    Reading needs a user with @read, and changing one with @admin, unless a route says otherwise. Without
    a password, only this machine may change something. The server logs each change with its user.

    The errors of a route are problem details (RFC 9457). A request that does not reach its route gets
    plain text: 401 or 403 for the user, 403 for a foreign Host or Origin, 404 for an unknown path, 405
    for a wrong method, and 413 for a GET with a body. An error changes nothing, except for 504.

    The schemas give the usual type of each field. Policies, records and grants also read other spellings,
    such as 42 for "42". An empty count, by or If-Match counts as absent, and so does null in a field of a block.
    Of a repeated parameter, the first counts. Lengths are in bytes of UTF-8.
security:
  - {}
  - basic: []
paths:
  /v1/openapi.yaml:
    get:
      operationId: describe
      summary: Return this description. It needs no password.
      responses:
        "200":
          description: The description.
          content: {application/yaml: {}}
  /v1/status:
    get:
      operationId: getStatus
      summary: Judge the health of the whole cluster, as rlserver status and the status page do.
      responses:
        "200":
          description: The status, also of a cluster that needs attention.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Status"}
        default: {$ref: "#/components/responses/Error"}
  /v1/status/policies:
    get:
      operationId: getPolicyList
      summary: Show what each policy has decided in the whole cluster, as rlserver policies list does.
      parameters:
        - {name: count, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
      responses:
        "200":
          description: The policies that the user's key patterns allow. Limits and blocks come first, by scope.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/PolicyUses"}
        default: {$ref: "#/components/responses/Error"}
  /v1/top:
    get:
      operationId: getTop
      summary: List the buckets, Envoy's callers and keys with the most denials or requests in 1 to 2 minutes.
      parameters:
        - {name: by, in: query, schema: {type: string, enum: [denied, asked], default: denied}}
        - name: policy
          in: query
          description: "Only this policy, or envoy:DOMAIN. An unknown one gets 404."
          schema: {type: string}
        - {name: count, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 10}}
      responses:
        "200":
          description: The rows that the user's key patterns allow, the highest count first.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Top"}
        default: {$ref: "#/components/responses/Error"}
  /v1/explain:
    parameters: &subject
      - name: client
        in: query
        description: |
          A client, its API key or an address, and never a range. Without policy, it is also looked up as a value
          of PER, as a key of RL.ALLOW and as a value in Envoy's descriptors. An address loses its port, brackets
          and spaces, unless a record or a block has exactly this name, or attrs has address.
          A request needs client, bucket, key, range or list.
        schema: {type: string}
        example: acme
      - {name: tier, in: query, description: Of the client's request., schema: {type: string}}
      - {name: endpoint, in: query, description: Of the client's request., schema: {type: string}}
      - {name: attrs, in: query, description: 'Of the request, as in region=eu city="New York".', schema: {type: string}}
      - {name: address, in: query, description: "The visitor's whole IPv6 address, if the attribute address is its /64.", schema: {type: string}}
      - {name: policy, in: query, description: "The policy of bucket, or envoy:DOMAIN.", schema: {type: string}}
      - {name: bucket, in: query, description: One bucket as RL.TOP lists it., schema: {type: string}}
      - {name: key, in: query, description: A key of RL.ALLOW. It stands alone., schema: {type: string}}
      - {name: range, in: query, description: An address or a CIDR range. It stands alone., schema: {type: string}}
      - name: list
        in: query
        description: The name of a list, of letters, digits, dots, hyphens and underscores. It stands alone.
        schema: {type: string, maxLength: 100}
    get:
      operationId: explain
      parameters: &apiKey
        - name: Rlserver-Api-Key
          in: header
          description: A percent-encoded API key in place of client. No response and no log has it.
          schema: {type: string}
      summary: Show what limits or blocks a subject, and which actions would have an effect. It charges nothing.
      responses:
        "200":
          description: The explanation. In its texts, bytes that are not printable are escaped.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Explanation"}
        default: {$ref: "#/components/responses/Error"}
  /v1/block:
    parameters: *subject
    post:
      operationId: block
      summary: Deny a client, an address, a range or a list on all nodes.
      description: |
        It replaces the subject's earlier block, but keeps its end if that is later. Addresses need two policies,
        for CLIENT and for ATTR address; an error says if only the first was stored. The status page posts a form
        to this route, to /v1/unblock and to /v1/reset, which is accepted only from that page and answered with a
        redirect. A client that looks mistyped, such as "eve " or address=192.0.2.7, gets 400 with a question, unless
        a record, a block, a bucket or a denial has this name, or attrs repeats it as address.
      parameters: &blockOptions
        - name: dry_run
          in: query
          description: Only for a list. Count its changes, but change nothing.
          schema: {type: boolean, default: false}
        - name: shorten
          in: query
          description: Use for even if the earlier block would end later.
          schema: {type: boolean, default: false}
        - name: allow_wide
          in: query
          description: |
            Accept a range that is wider than /8 (IPv6: /16), except /0. A blocklist needs this only for a range
            that looks cut off because it has bits after its prefix, such as 203.0.113.0/2.
          schema: {type: boolean, default: false}
      requestBody: &blockBody
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                for: {type: string, description: "1s to 365d. Without it, the block lasts until it is deleted."}
                addresses:
                  type: array
                  maxItems: 1000000
                  items: {type: string}
                  description: The addresses and ranges of list, or one packed list as a policy shows it.
            example: {for: 1h}
      responses:
        "200": {$ref: "#/components/responses/Action"}
        default: {$ref: "#/components/responses/Error"}
  /v1/unblock:
    parameters: *subject
    post:
      operationId: unblock
      summary: Delete the blocks that name only the subject.
      description: |
        The messages name whatever still denies it.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: false}
      responses:
        "200": {$ref: "#/components/responses/Action"}
        default: {$ref: "#/components/responses/Error"}
  /v1/exempt:
    parameters: &allowList
      - {name: list, in: query, required: true, description: The list's name., schema: {type: string, maxLength: 100}}
    post:
      operationId: exempt
      summary: Store an allow list, which lifts all limits, but no block, for requests from its addresses.
      description: It replaces the earlier allow list of its name, but keeps its end if that is later.
      parameters: *blockOptions
      requestBody: *blockBody
      responses:
        "200": {$ref: "#/components/responses/Action"}
        default: {$ref: "#/components/responses/Error"}
  /v1/unexempt:
    parameters: *allowList
    post:
      operationId: unexempt
      summary: Delete an allow list.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: false}
      responses:
        "200": {$ref: "#/components/responses/Action"}
        default: {$ref: "#/components/responses/Error"}
  /v1/reset:
    parameters: *subject
    post:
      operationId: reset
      parameters: *apiKey
      summary: Refill the subject's buckets, and end their penalties.
      description: |
        With policy, it reaches only that policy's buckets. With tier, endpoint or attrs, it reaches the buckets
        that such a request uses. A quota, or a bucket that others share, is refilled only if policy or key
        names it. An unknown or repeated parameter and an empty policy or bucket get 400.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: false}
      responses:
        "200": {$ref: "#/components/responses/Action"}
        default: {$ref: "#/components/responses/Error"}
  /v1/policies:
    get:
      operationId: listPolicies
      summary: List the policies by name, up to about 4 MiB.
      parameters:
        - $ref: "#/components/parameters/From"
        - {name: count, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [policies]
                properties:
                  policies: {type: array, items: {$ref: "#/components/schemas/Policy"}}
                  next: {$ref: "#/components/schemas/Next"}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: applyPolicies
      summary: Replace all policies except temporary ones and those of /v1/block and /v1/exempt.
      parameters:
        - $ref: "#/components/parameters/DryRun"
        - $ref: "#/components/parameters/Keep"
      requestBody:
        required: true
        description: A policy file in JSON or YAML, of up to 16 MiB.
        content:
          application/json:
            schema:
              type: object
              description: Other fields must start with x-, and are ignored.
              required: [policies]
              properties:
                policies: {type: array, items: {allOf: [{$ref: "#/components/schemas/Policy"}, {required: [name]}]}}
            example: {policies: [{name: monthly, limit: 1000, window: 1mo, algo: fixed-window}]}
          application/yaml: {}
      responses:
        "200":
          description: What was changed, or would be.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [changes]
                properties:
                  changes: {$ref: "#/components/schemas/Texts"}
                  temporary: {$ref: "#/components/schemas/Texts"}
                  effects:
                    $ref: "#/components/schemas/Texts"
                    description: What the changes do to quotas that are in use. Only a dry run has it.
                  warnings: {$ref: "#/components/schemas/Texts"}
        default: {$ref: "#/components/responses/Error"}
  /v1/policies/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      operationId: getPolicy
      summary: Return one policy.
      responses:
        "200": {$ref: "#/components/responses/Policy"}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: setPolicy
      summary: Create or replace one policy, as RL.POLICY.SET does.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Policy"}
            example: {limit: 5, window: 1m, endpoint: POST /login}
      responses:
        "200": {$ref: "#/components/responses/Policy"}
        "201": {$ref: "#/components/responses/Policy"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deletePolicy
      summary: Delete one policy.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204": {description: It was deleted.}
        default: {$ref: "#/components/responses/Error"}
  /v1/envoy:
    get:
      operationId: exportDomains
      summary: Return the domains for Envoy as they were applied.
      responses:
        "200":
          description: One YAML document for each domain.
          content: {application/yaml: {}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: applyDomains
      summary: Replace all domains, as rlserver envoy apply does.
      parameters:
        - $ref: "#/components/parameters/DryRun"
        - $ref: "#/components/parameters/Keep"
      requestBody:
        required: true
        description: The files of envoyproxy/ratelimit, one YAML document for each domain.
        content: {application/yaml: {}}
      responses:
        "200":
          description: The names of the domains that were changed, or would be.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [added, changed, deleted, warnings]
                properties:
                  added: {$ref: "#/components/schemas/Texts"}
                  changed: {$ref: "#/components/schemas/Texts"}
                  deleted: {$ref: "#/components/schemas/Texts"}
                  effects:
                    $ref: "#/components/schemas/Texts"
                    description: What the changes do to domains that are in use. Only a dry run has it.
                  warnings: {$ref: "#/components/schemas/Texts"}
        default: {$ref: "#/components/responses/Error"}
  /v1/clients:
    description: A user with @clients may read and change records and grants. Key patterns restrict the names.
    get:
      operationId: listClients
      summary: List the client records by name, up to about 4 MiB.
      parameters:
        - $ref: "#/components/parameters/From"
        - {name: count, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
        - {name: latest, in: query, description: Catch up with the leader first., schema: {type: boolean}}
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [clients]
                properties:
                  clients: {type: array, items: {$ref: "#/components/schemas/Record"}}
                  next: {$ref: "#/components/schemas/Next"}
        default: {$ref: "#/components/responses/Error"}
    patch:
      operationId: changeClients
      summary: Make a list of changes in order, all or none. Revoked API keys are left out, each with a warning.
      parameters:
        - $ref: "#/components/parameters/DryRun"
        - $ref: "#/components/parameters/Batch"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: array
              maxItems: 5000
              items:
                allOf:
                  - $ref: "#/components/schemas/RecordChange"
                  - {required: [name], properties: {name: {$ref: "#/components/schemas/ClientName"}}}
            example: [{name: acme, tier: pro}, {name: globex, delete: true}]
      responses:
        "200":
          description: The changes were made. A dry run checks only the syntax and the user's rights.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [refused]
                properties:
                  refused:
                    type: array
                    description: In a dry run, the changes that concern a client outside the user's key patterns.
                    items:
                      type: object
                      additionalProperties: false
                      properties:
                        index: {type: integer, description: From 0.}
                        detail: {type: string}
                  unchanged:
                    type: array
                    description: The clients whose change would only have added revoked API keys.
                    items: {type: string}
                  warnings: {$ref: "#/components/schemas/Texts"}
        default: {$ref: "#/components/responses/Error"}
  /v1/clients/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      operationId: getClient
      summary: Return one record with its current grants.
      responses:
        "200": {$ref: "#/components/responses/Record"}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: setClient
      summary: Create or replace one record, including its API keys.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      requestBody: {$ref: "#/components/requestBodies/RecordChange"}
      responses:
        "200": {$ref: "#/components/responses/Record"}
        "201": {$ref: "#/components/responses/Record"}
        default: {$ref: "#/components/responses/Error"}
    patch:
      operationId: changeClient
      summary: Change the fields in the body, or create the record.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      requestBody: {$ref: "#/components/requestBodies/RecordChange"}
      responses:
        "200": {$ref: "#/components/responses/Record"}
        "201": {$ref: "#/components/responses/Record"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: deleteClient
      summary: Delete one record.
      parameters:
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204": {description: It was deleted.}
        default: {$ref: "#/components/responses/Error"}
  /v1/clients/{name}/grants/{policy}:
    put:
      operationId: setGrant
      summary: The same as POST /v1/grant, with the client and the policy in the path.
      parameters:
        - $ref: "#/components/parameters/Name"
        - {name: policy, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [units]
              properties:
                units: {$ref: "#/components/schemas/GrantedUnits"}
      responses:
        "200": {$ref: "#/components/responses/Granted"}
        default: {$ref: "#/components/responses/Error"}
  /v1/grant:
    post:
      operationId: grant
      summary: Raise a client's limit until its current window ends, as RL.GRANT does.
      description: It needs @clients or @admin. Another Content-Type gets 415.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [client, policy, units]
              properties:
                client: {$ref: "#/components/schemas/ClientName"}
                policy: {type: string, description: "A fixed-window policy with PER client, or the BUCKET of such policies."}
                units: {$ref: "#/components/schemas/GrantedUnits"}
            example: {client: acme, policy: monthly, units: 5000}
      responses:
        "200": {$ref: "#/components/responses/Granted"}
        default: {$ref: "#/components/responses/Error"}
  /v1/history:
    get:
      operationId: listHistory
      summary: List the changes of policies, domains, records and grants, and the resets, the latest first.
      description: It has only the edits that the user may read, so @clients suffices for records. A gateway refuses it.
      parameters:
        - {name: name, in: query, description: "Only what concerns this policy, domain or client.", schema: {type: string}}
        - {name: kind, in: query, schema: {type: string, enum: [policy, domain, record, grant, bucket]}}
        - name: id
          in: query
          description: Only this change, with its values, and with up to 10,000 edits instead of 5. An unknown one gets 404.
          schema: {type: integer, minimum: 1}
        - {name: from, in: query, description: The next of the previous page., schema: {type: integer, minimum: 1}}
        - {name: count, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 20}}
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [changes]
                properties:
                  changes: {type: array, items: {$ref: "#/components/schemas/Change"}}
                  next: {type: integer, description: The last page has none.}
                  notes: {$ref: "#/components/schemas/Texts"}
        default: {$ref: "#/components/responses/Error"}
  /v1/history/forget:
    post:
      operationId: forgetChange
      summary: Remove the names and values of a change from the history of all members.
      description: |
        The change keeps its ID, time, user and action, and can no longer be undone. The user needs @admin and the key
        pattern ~*.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/ChangeID"}
      responses:
        "200":
          description: The change is forgotten.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ChangeID"}
        default: {$ref: "#/components/responses/Error"}
  /v1/undo:
    post:
      operationId: undo
      summary: Make the reverse of a change as a new change, all or none.
      description: |
        The user must see all of the change, and needs the rights for each edit, even in a dry run. A change that
        cannot be undone gets 409. So does one with conflicts, except with force or in a dry run.
      parameters:
        - $ref: "#/components/parameters/DryRun"
        - $ref: "#/components/parameters/Incomplete"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [id]
              properties:
                id: {type: integer, minimum: 1}
                force: {type: boolean, description: "Overwrite later changes, and leave out what cannot be restored."}
                plan: {type: string, description: "From a dry run. If the plan has changed since, the undo gets 409."}
      responses:
        "200":
          description: The first 20 edits, conflicts and notes.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [id, of, edits, more]
                properties:
                  id: {type: integer, description: Of the new change; 0 if none was made.}
                  of: {$ref: "#/components/schemas/Change"}
                  edits: {type: array, items: {$ref: "#/components/schemas/Edit"}}
                  more: {type: integer, description: The number of further edits.}
                  plan: {type: string, description: "A digest of all edits, conflicts and notes."}
                  conflicts: {$ref: "#/components/schemas/Texts"}
                  warning: {$ref: "#/components/schemas/Warning"}
                  notes: {$ref: "#/components/schemas/Texts"}
        default: {$ref: "#/components/responses/Error"}
  /v1/usage/{name}:
    get:
      operationId: listUsage
      summary: List what each client has used of a policy or a shared bucket, in the whole cluster.
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/From"
        - $ref: "#/components/parameters/Incomplete"
        - {name: above, in: query, description: The least percentage of the limit., schema: {type: string}, example: 80%}
      responses:
        "200":
          description: One page, unsorted. It may be empty although it has a next.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [usage]
                properties:
                  usage: {type: array, items: {$ref: "#/components/schemas/Usage"}}
                  next: {$ref: "#/components/schemas/Next"}
                  warning: {$ref: "#/components/schemas/Warning"}
        default: {$ref: "#/components/responses/Error"}
  /v1/usage/{name}/previous:
    get:
      operationId: listPreviousUsage
      summary: List the clients that have used their previous window. It needs fixed windows of a day or more.
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/From"
        - $ref: "#/components/parameters/Incomplete"
        - {name: above, in: query, description: The least percentage of that window's limit., schema: {type: string}, example: 80%}
      responses:
        "200":
          description: One page, unsorted. It may be empty although it has a next.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [usage]
                properties:
                  usage: {type: array, items: {$ref: "#/components/schemas/Usage"}}
                  next: {$ref: "#/components/schemas/Next"}
                  warning: {$ref: "#/components/schemas/Warning"}
        default: {$ref: "#/components/responses/Error"}
  /v1/nodes/drain:
    post:
      operationId: drainNode
      summary: Begin to hand a member's slots over, as RL.NODE.DRAIN does.
      description: /v1/status shows the slots that are left. An unknown name gets 409.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NodeName"}
      responses:
        "200":
          description: The cluster has confirmed the change.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeName"}
        default: {$ref: "#/components/responses/Error"}
  /v1/nodes/undrain:
    post:
      operationId: undrainNode
      summary: Allow a member to own slots again, as RL.NODE.UNDRAIN does.
      description: An unknown name gets 409.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NodeName"}
      responses:
        "200":
          description: The cluster has confirmed the change.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeName"}
        default: {$ref: "#/components/responses/Error"}
  /v1/nodes/remove:
    post:
      operationId: removeNode
      summary: Remove a member, as RL.NODE.REMOVE does.
      description: |
        An unknown name and the leader get 409. A member with slots is drained first. If that takes long, the request
        gets 503 and can be repeated, and the drain goes on.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NodeName"}
      responses:
        "200":
          description: The cluster has confirmed the change.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeName"}
        default: {$ref: "#/components/responses/Error"}
  /v1/backup:
    get:
      operationId: backup
      summary: Return a backup of the whole cluster, as rlserver backup writes it. It needs @admin and ~*.
      description: A gateway answers 409.
      parameters:
        - $ref: "#/components/parameters/Incomplete"
      responses:
        "200":
          description: |
            The file. If a slot cannot be read, the file ends with the reason, and cannot be restored.
            rlserver backup checks that. If the file lacks counts, the trailer Rlserver-Warning says so.
          content: {application/vnd.rlserver.backup: {}}
        default: {$ref: "#/components/responses/Error"}
  /v1/backup/saved:
    post:
      operationId: backupSaved
      summary: Report to a member that a complete backup is safely stored. It needs @admin and ~*.
      description: The member sets rlserver_last_backup_timestamp_seconds to its current time.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: false}
      responses:
        "200":
          description: The time is noted.
          content:
            application/json:
              schema: {type: object, additionalProperties: false}
        default: {$ref: "#/components/responses/Error"}
  /v1/restore:
    put:
      operationId: restore
      summary: Load a backup. It needs @admin and ~*.
      description: |
        The whole body is checked first. After a 504, some of it may have been restored, and the request can be
        repeated. A gateway answers 409.
      parameters:
        - $ref: "#/components/parameters/DryRun"
        - $ref: "#/components/parameters/Batch"
        - $ref: "#/components/parameters/Incomplete"
        - {name: force, in: query, description: The backup's version wins., schema: {type: boolean}}
      requestBody:
        required: true
        description: A backup of up to 64 MiB. rlserver restore sends each part of a file as a backup of its own.
        content: {"*/*": {}}
      responses:
        "200":
          description: What was restored, or would be.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [policies, domains, clients, grants, buckets, emptied]
                properties:
                  policies: {$ref: "#/components/schemas/Restored"}
                  domains: {$ref: "#/components/schemas/Restored"}
                  clients: {$ref: "#/components/schemas/Restored"}
                  grants: {$ref: "#/components/schemas/Restored"}
                  buckets: {$ref: "#/components/schemas/Restored"}
                  emptied: {type: integer, description: The strict buckets among those added and replaced.}
                  revoked_keys: {$ref: "#/components/schemas/Restored"}
                  warning: {$ref: "#/components/schemas/Warning"}
                  notes: {$ref: "#/components/schemas/Texts"}
        default: {$ref: "#/components/responses/Error"}
components:
  securitySchemes:
    basic: {type: http, scheme: basic, description: Needed if the server requires a password.}
  parameters:
    Name: {name: name, in: path, required: true, description: Write / as %2F., schema: {type: string}}
    From: {name: from, in: query, description: The next of the previous page., schema: {type: string}}
    DryRun: {name: dry_run, in: query, description: Change nothing., schema: {type: boolean}}
    Incomplete:
      name: incomplete
      in: query
      description: |
        Go ahead, with a warning, while slots have no copy. Otherwise a backup, a list of usage, a restore with buckets
        and an undo that changes windows get 409 then, also in a dry run, and change nothing.
      schema: {type: boolean}
    Batch:
      name: batch
      in: query
      description: The requests of one user with the same batch are one change in the history.
      schema: {type: string, maxLength: 64}
    Keep: {name: keep, in: query, description: Do not delete what the body lacks., schema: {type: boolean}}
    IfMatch:
      name: If-Match
      in: header
      description: The ETag that it must have. It cannot be combined with If-None-Match.
      schema: {type: string, pattern: '^("[1-9][0-9]{0,17}")?$'}
    IfNoneMatch: {name: If-None-Match, in: header, description: It must not exist., schema: {type: string, enum: ["*"]}}
  headers:
    ETag: {required: true, description: The version in quotes., schema: {type: string}}
  requestBodies:
    RecordChange:
      required: true
      content:
        application/json:
          schema: {$ref: "#/components/schemas/RecordChange"}
          example: {tier: pro, anchor: "2026-01-31", attr: {region: eu}, api_key: first-secret}
  responses:
    Error:
      description: |
        400: the request is invalid. 401: the password is missing or wrong. 403: the user lacks a right or
        a key pattern. 404: nothing has this name. 412: the version differs. 413: the body is too long.
        503: nothing was changed, so try again. 504: the outcome is unknown.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
        text/plain:
          schema: {type: string}
    Policy:
      description: The policy. The status is 201 if it is new.
      headers:
        ETag: {$ref: "#/components/headers/ETag"}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Policy"}
    Record:
      description: The record. The status is 201 if it is new.
      headers:
        ETag: {$ref: "#/components/headers/ETag"}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Record"}
    Action:
      description: The action was done.
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [changed, messages]
            properties:
              changed: {type: integer, description: "The policies that were stored or deleted, or the refilled buckets."}
              messages: {$ref: "#/components/schemas/Texts"}
              after: {$ref: "#/components/schemas/Explanation"}
              buckets:
                type: array
                description: The buckets that a reset has refilled, as it found them.
                items:
                  type: object
                  additionalProperties: false
                  required: [policy, bucket, used, limit]
                  properties:
                    policy: {type: string, description: "The policy, envoy:DOMAIN or RL.ALLOW."}
                    bucket: {type: string}
                    used: {type: integer, format: int64, description: "It can exceed limit; -1 if it is not known."}
                    limit: {type: integer, format: int64}
                    penalized: {type: boolean}
                    shared_by: {$ref: "#/components/schemas/Texts"}
              kept: {type: boolean, description: "The earlier block ends later than asked, and that end stays."}
              overlaps:
                type: array
                items: {type: string}
                description: The messages about addresses of a list that are both blocked and exempt.
              list:
                type: object
                description: How a list differs from the earlier list of its name.
                additionalProperties: false
                required: [replaced, entries, added, removed]
                properties:
                  replaced: {type: boolean, description: There was an earlier list.}
                  entries: {type: integer, description: The distinct addresses and ranges of the new list.}
                  added: {type: integer}
                  removed: {type: integer}
    Granted:
      description: The grant was stored.
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [previous, end_ms]
            properties:
              previous: {type: integer, format: int64, description: The units of the grant that it replaced.}
              end_ms: {type: integer, format: int64, description: "The end of the window, in Unix milliseconds."}
              warnings: {$ref: "#/components/schemas/Texts"}
  schemas:
    Problem:
      type: object
      additionalProperties: false
      required: [title, status, detail]
      properties:
        title: {type: string}
        status: {type: integer}
        detail: {type: string}
    NodeName:
      type: object
      additionalProperties: false
      required: [name]
      properties:
        name: {type: string, minLength: 1}
    ChangeID:
      type: object
      additionalProperties: false
      required: [id]
      properties:
        id: {type: integer, minimum: 1}
    Change:
      type: object
      additionalProperties: false
      required: [id, time_ms, user, entrance, action, edits, more]
      properties:
        id: {type: integer}
        time_ms: {type: integer, format: int64}
        user: {type: string}
        entrance: {type: string, description: "resp, http or embedded; empty for resets that were only counted."}
        action: {type: string, example: apply policies}
        irreversible: {type: string, description: Why it cannot be undone.}
        edits: {type: array, items: {$ref: "#/components/schemas/Edit"}}
        more: {type: integer, description: The number of further edits.}
    Edit:
      type: object
      additionalProperties: false
      required: [kind, name, text]
      properties:
        kind: {type: string, enum: [policy, domain, record, grant, bucket]}
        name: {type: string, description: "Of the policy, the domain or the client."}
        in: {type: string, description: The policy or shared bucket of a grant or a reset.}
        text: {type: string, example: "~ policy monthly  WINDOW 1mo -> 1m"}
        old: {$ref: "#/components/schemas/EditedValue"}
        new: {$ref: "#/components/schemas/EditedValue"}
    EditedValue:
      type: object
      description: The texts by word, with (secret) for a secret. It is absent for what does not exist.
      additionalProperties: {$ref: "#/components/schemas/Texts"}
      example: {TIER: [pro], ATTR region: [eu]}
    Restored:
      type: object
      additionalProperties: false
      properties:
        added: {type: integer}
        replaced: {type: integer}
        same: {type: integer}
        kept: {type: integer, description: The server's version differs and stays.}
        ended: {type: integer, description: Expired or refilled since the backup.}
        refused: {type: integer, description: Does not fit the server's settings or other policies.}
    Status:
      type: object
      additionalProperties: false
      required: [needs_attention, findings, node, mode, cluster, leader, nodes, moves, rates, history]
      properties:
        needs_attention: {type: boolean, description: A finding is not a note.}
        findings: {type: array, items: {$ref: "#/components/schemas/Finding"}}
        node: {type: string, description: The node that answered.}
        mode: {type: string, enum: [standalone, cluster, gateway]}
        cluster: {type: string, description: The cluster's ID; empty until the node has joined.}
        leader: {type: string, description: Empty if there is none.}
        nodes: {type: array, items: {$ref: "#/components/schemas/Node"}}
        moves:
          type: array
          description: Pending handovers. A gateway knows none.
          items:
            type: object
            additionalProperties: false
            properties: {from: {type: string}, to: {type: string}, slots: {type: integer}}
        slots_to_move: {type: integer, description: The slots of moves and of this node's RL.SLOT.MOVE commands.}
        home: {type: string, description: The member that gets all slots. It is missing if they are spread.}
        rebalance: {type: string, description: As in RL.CLUSTER.STATUS., example: "on"}
        rates:
          type: object
          description: Decisions per second, over the last 5 to 10 seconds. A fallback counts once for each bucket.
          additionalProperties: false
          properties: {allowed: {type: number}, denied: {type: number}, fallbacks: {type: number}}
        history:
          type: array
          description: >-
            Decisions per second of the nodes with figures, in 90 steps of 10 seconds, oldest first.
            A node adds nothing to the steps before its start, which its uptime_seconds tells.
          items:
            type: object
            additionalProperties: false
            properties: {at: {type: string, format: date-time}, allowed: {type: number}, denied: {type: number}}
    Finding:
      type: object
      additionalProperties: false
      required: [topic, problem, action]
      properties:
        topic: {type: string, enum: [leader, members, fallbacks, disk, memory, server]}
        node: {type: string, description: Absent if it concerns the cluster.}
        problem: {type: string}
        action: {type: string, description: What to do.}
        note: {type: boolean, description: It needs no attention.}
    Node:
      type: object
      additionalProperties: false
      required: [name, role, alive, votes, draining, slots, serves]
      properties:
        name: {type: string}
        addr: {type: string, description: A member's address for Redis clients.}
        role: {type: string, enum: [leader, voter, nonvoter, gateway]}
        alive: {type: boolean}
        votes: {type: boolean}
        draining: {type: boolean}
        slots: {type: integer}
        serves: {type: boolean, description: It is a member that is alive and holds a lease.}
        unfit: {type: string, description: What ails this member so that no other should restart. It continues a sentence after the name.}
        figures:
          type: object
          description: Absent if the node did not report.
          additionalProperties: false
          properties:
            version: {type: string}
            uptime_seconds: {type: integer}
            keys: {type: integer}
            memory_bytes: {type: integer, description: Of buckets.}
            memory_limit: {type: integer}
            connections: {type: integer}
            disk: {type: string, enum: [ok, slow, failing, none]}
            fallbacks: {type: integer, description: In about the last minute.}
    PolicyUses:
      type: object
      additionalProperties: false
      required: [rows, more, notes]
      properties:
        more: {type: integer, description: The number of policies that are left out.}
        notes: {type: array, items: {type: string}, description: "Since when the nodes have counted, and whose counts are missing."}
        rows:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [name, rule, decided, denied, last]
            properties:
              name: {type: string, description: Backslashes are doubled.}
              scope: {type: string, description: Absent for a price or an exemption.}
              rule: {type: string, description: The limit and its conditions in words.}
              mode: {type: string, enum: [shadow, "off"]}
              decided: {type: integer, format: int64}
              denied: {type: integer, format: int64, description: "In shadow mode, what the policy would have denied."}
              last_ms: {type: integer, format: int64, description: "When the policy last applied, in Unix milliseconds."}
              last: {type: string, description: 'That in words, or "never", "not since the restart", "unknown" or "not counted".'}
              hidden_by: {type: string, description: A policy that applies in its place.}
              reason: {type: string, description: "Otherwise, why the policy has not applied."}
              warnings: {$ref: "#/components/schemas/Texts"}
    Top:
      type: object
      additionalProperties: false
      required: [rows, missing]
      properties:
        missing: {type: array, items: {type: string}, description: The nodes that did not report.}
        rows:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [name, count, query]
            properties:
              name: {type: string, description: Unprintable bytes and backslashes are escaped.}
              policy: {type: string, description: Absent for a key of RL.ALLOW.}
              count: {type: integer, description: "It may be too low, but never too high."}
              shadow: {type: boolean, description: The policy or rule is in shadow mode.}
              query: {type: string, description: The query that finds it at /v1/explain and on the status page.}
    Warning: {type: string, description: Says which counts are missing. It appears only with incomplete.}
    Texts: {type: array, items: {type: string}}
    TextOrTexts:
      oneOf: [{type: string}, {$ref: "#/components/schemas/Texts"}]
    Condition:
      oneOf: [{type: string, minLength: 1}, {type: array, minItems: 1, items: {type: string, minLength: 1}}]
    ClientName: {type: string, minLength: 1, maxLength: 512, description: Only printable characters.}
    APIKey: {type: string, minLength: 1, maxLength: 4096}
    APIKeys:
      oneOf: [{$ref: "#/components/schemas/APIKey"}, {type: array, items: {$ref: "#/components/schemas/APIKey"}}]
    KeyHash: {type: string, pattern: "^[0-9A-Fa-f]{64}$", description: The SHA-256 of an API key.}
    KeyHashes:
      oneOf: [{$ref: "#/components/schemas/KeyHash"}, {type: array, items: {$ref: "#/components/schemas/KeyHash"}}]
    Next: {type: string, description: The from of the next page. The last page has none.}
    Explanation:
      type: object
      additionalProperties: false
      required: [kind, name, outcome, verdict, block, unblock, reset]
      properties:
        kind: {type: string, enum: [client, address, key, bucket, range, list]}
        name: {type: string}
        outcome: {type: string, enum: [passes, denied, blocked, unknown, not_found]}
        verdict: {type: string, description: "What happens to the next request, and what was checked."}
        notes: {$ref: "#/components/schemas/Texts"}
        rows: {type: array, items: {$ref: "#/components/schemas/ExplainedRow"}}
        record:
          type: array
          description: The client's record and grants.
          items:
            type: object
            additionalProperties: false
            properties: {name: {type: string}, value: {type: string}}
        denials:
          type: array
          description: The subject's denials in the last day, the latest first. Only GET /v1/explain has them.
          items:
            type: object
            additionalProperties: false
            required: [policy, first_ms, last_ms, count]
            properties:
              policy: {type: string, description: "The policy, envoy:DOMAIN or RL.ALLOW."}
              fallback: {type: boolean, description: An owner did not answer.}
              first_ms: {type: integer, format: int64, description: Unix milliseconds.}
              last_ms: {type: integer, format: int64}
              count: {type: integer, format: int64}
        block: {$ref: "#/components/schemas/Offer"}
        unblock: {$ref: "#/components/schemas/Offer"}
        reset: {$ref: "#/components/schemas/Offer"}
    ExplainedRow:
      type: object
      additionalProperties: false
      required: [policy, rule, state, denies, limit, remaining, wait_ms, left, again]
      properties:
        policy: {type: string, description: "The policy, envoy:DOMAIN or RL.ALLOW."}
        bucket: {type: string}
        query: {type: string, description: "The query that names only this bucket, range or list."}
        rule: {type: string, description: The limit and its conditions in words.}
        state: {type: string, enum: [allows, denies, penalty, blocks, exempt, would deny, owner did not answer]}
        denies: {type: boolean}
        limit: {type: integer, format: int64}
        remaining: {type: integer, format: int64}
        wait_ms: {type: integer, format: int64, description: "At most this long until a request passes; -1 for never."}
        left: {type: string, example: 0 of 5}
        again: {type: string, example: in 12m 0s}
        used: {type: string, description: "With OVERAGE, the used and the included units in words. left is then of the included units."}
        previous: {type: string, description: "The units and dates of the previous window in words, if it was used."}
        shadow: {type: boolean}
        other: {type: boolean, description: It applies only to some of the subject's requests.}
        shared: {type: boolean, description: "Others use the bucket too, so only a reset of query refills it."}
        quota: {type: boolean, description: Its window is a day or more.}
        resets: {type: boolean, description: "It is in use, and a reset of the subject refills it."}
        grant_to: {type: string, description: "The client, if it has used up this quota and a grant can raise it."}
    Offer:
      type: object
      description: Whether an action would have an effect.
      additionalProperties: false
      required: [possible]
      properties:
        possible: {type: boolean}
        why: {type: string, description: "Why not, and what would work."}
    GrantedUnits:
      type: integer
      format: int64
      minimum: 0
      maximum: 999999999999
      description: |
        It replaces an earlier grant, so a retry is safe. 0 removes the grant. Together with the policy's limit,
        it can be at most 1000000000000.
    Policy:
      type: object
      description: The options of RL.POLICY.SET, as in a policy file. Responses leave out those that have their default.
      additionalProperties: false
      properties:
        name: {type: string, minLength: 1, maxLength: 128, description: "If the path has a name, it must be the same."}
        limit: {type: integer, format: int64, minimum: 0, maximum: 1000000000000, description: Per window. 0 blocks.}
        window: {type: string, minLength: 1, example: 1m}
        burst: {type: integer, format: int64, minimum: 0, maximum: 1000000000000}
        algo:
          type: string
          enum: [token-bucket, leaky-bucket, sliding-log, sliding-window, fixed-window, concurrency, sliding-window-log, sliding-window-counter]
          description: A response has sliding-log for sliding-window-log, and sliding-window for sliding-window-counter.
          example: fixed-window
        client: {$ref: "#/components/schemas/Condition"}
        tier: {$ref: "#/components/schemas/Condition"}
        endpoint: {$ref: "#/components/schemas/Condition"}
        attr: {type: object, additionalProperties: {$ref: "#/components/schemas/Condition"}}
        per: {$ref: "#/components/schemas/TextOrTexts"}
        scope: {type: string, minLength: 1, maxLength: 64}
        priority: {type: integer, format: int64, minimum: -1000000000, maximum: 1000000000}
        on_error:
          type: string
          enum: [open, closed, local, error, fail_open, fail_closed]
          description: fail_open means local, which can deny requests, and fail_closed means closed. A response has those words.
        on_loss: {type: string, enum: [keep, empty]}
        force: {type: boolean}
        mode: {type: string, enum: [enforce, shadow, "off"]}
        cost: {type: string, minLength: 1, maxLength: 64, description: The attribute that holds the cost.}
        anchor: {type: string, minLength: 1, example: "2026-01-31"}
        zone: {type: string, minLength: 1, example: Europe/Berlin}
        expires:
          type: string
          minLength: 1
          description: A time, or in a request for one policy also a duration.
          example: "2100-01-31T09:00:00Z"
        penalty: {type: string, minLength: 1, example: 15m}
        exempt: {type: boolean}
        prefix4: {type: integer, minimum: 1, maximum: 32}
        prefix6: {type: integer, minimum: 1, maximum: 128}
        bucket: {type: string, minLength: 1, maxLength: 128}
        prefetch: {type: boolean}
        fair: {$ref: "#/components/schemas/TextOrTexts"}
        overage:
          oneOf:
            - {type: integer, format: int64, minimum: 0, maximum: 1000000000000}
            - {type: string, enum: [unlimited]}
        price: {type: integer, format: int64, minimum: 0, maximum: 1000000000000}
        version: {type: integer, format: int64}
        warnings: {type: array, items: {type: string}, readOnly: true}
    Record:
      type: object
      additionalProperties: false
      required: [name, version]
      properties:
        name: {type: string}
        tier: {type: string}
        anchor: {type: string}
        attr: {type: object, additionalProperties: {type: string}}
        api_key_hash: {$ref: "#/components/schemas/Texts"}
        version: {type: integer, format: int64}
        grants:
          type: array
          items:
            type: object
            additionalProperties: false
            properties:
              bucket: {type: string}
              units: {type: integer, format: int64}
              end_ms: {type: integer, format: int64}
        warnings: {$ref: "#/components/schemas/Texts"}
    RecordChange:
      type: object
      description: null or "" removes a tier, an anchor or an attribute. A record can be sent back as it is.
      additionalProperties: false
      properties:
        name: {type: string, description: "Required in a list of changes. Elsewhere, it must be that in the path."}
        tier: {type: string, nullable: true}
        anchor: {type: string, nullable: true}
        attr: {type: object, additionalProperties: {type: string, nullable: true}}
        api_key: {$ref: "#/components/schemas/APIKeys"}
        api_key_hash: {$ref: "#/components/schemas/KeyHashes"}
        del_key: {$ref: "#/components/schemas/KeyHashes"}
        replace: {type: boolean, description: Remove the fields and keys that the change does not name.}
        delete: {type: boolean, description: Only in a list of changes.}
        version: {description: Ignored.}
        grants: {description: Ignored.}
        warnings: {description: Ignored.}
    Usage:
      type: object
      additionalProperties: false
      required: [client, policy, limit, used, remaining, reset_ms, granted]
      properties:
        client: {type: string, description: "The client, or else the values that select the bucket."}
        policy: {type: string}
        limit: {type: integer, format: int64}
        used: {type: integer, format: int64}
        remaining: {type: integer, format: int64}
        reset_ms: {type: integer, format: int64}
        granted: {type: integer, format: int64, description: The part of the limit that comes from a grant.}
        start_ms: {type: integer, format: int64, description: "Only for a fixed window, like the next three fields. Unix milliseconds."}
        end_ms: {type: integer, format: int64, description: Unix milliseconds.}
        over: {type: integer, format: int64, minimum: 0, description: The used units that are not included.}
        overage: {type: integer, format: int64, minimum: -1, description: "The policy's OVERAGE, or -1 if that is unlimited."}
        previous:
          type: object
          description: Only in the list of previous windows. The other fields describe the current one.
          additionalProperties: false
          required: [limit, used, start_ms, end_ms, over, overage]
          properties:
            limit: {type: integer, format: int64, description: "At the end of the window, with any grant."}
            used: {type: integer, format: int64, description: It can exceed limit.}
            start_ms: {type: integer, format: int64, description: Unix milliseconds.}
            end_ms: {type: integer, format: int64, description: Unix milliseconds.}
            over: {type: integer, format: int64, minimum: 0, description: The used units that are not included.}
            overage: {type: integer, format: int64, minimum: -1, description: "The OVERAGE that applied with limit, or -1 if that was unlimited."}
