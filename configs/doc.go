// Package configs loads, checks and watches the configuration of the sluice binary.
//
// Every value keeps its origin, and every problem is reported with it. The roles define their own
// options; cmd/internal/node converts a Config into them.
//
// # Sources
//
// These sources are merged key by key. Later ones win:
//
//  1. The defaults.
//  2. A YAML file or a broker.conf of up to 4 MiB, named by `-c FILE` or `SLUICE_CONFIG`, or else `./sluice.yaml` if that exists.
//  3. Environment variables: `broker.store.max_bytes` is `SLUICE_BROKER_STORE_MAX_BYTES`.
//  4. `--set key=value` flags.
//  5. An overlay from the core. See docs/manage.md.
//
// A later source replaces a whole list, and upstreams in a file replace the default upstream. In variables and flags,
// write a list with commas or in YAML flow style, `[{topics: [a], upstream: core}]`, and a controller's peers as
// `a=h1:9879,b=h2:9879,c=h3:9879`.
//
// An unknown key is an error, and so is a `SLUICE_` variable that resembles a key. Any other, such as `SLUICE_VERSION`, is
// ignored with a warning, except those that Kubernetes sets for a Service.
// With an invalid configuration, Sluice exits with code 2 before it opens a store.
//
// Sluice warns about a section that has no effect, such as `sidecar` in a core's file or an upstream that no route uses,
// and about a filter that looks mistyped. It still starts, but `sluice config check --strict` fails.
//
// JSON output, metrics and the Go API call three keys by other names: `doors` for `inputs`, `lanes` for `routes`, and in the MQTT
// input `routes` for `topic_map`. In a file, a variable, a flag or a new overlay, those names are an error.
//
// RocketMQ's tools can change some settings of a running server; see docs/reference/compatibility.md#settings-that-apaches-tools-can-change. Such a change
// survives restarts, until the setting changes in the file.
//
// # Upstreams
//
// An upstream needs no `kind` if one of these rules gives it. The first that applies decides.
//
//  1. The `url` begins with `nats://`, `kafka://`, `postgres://`, `postgresql://`, `file://`, `mqtt://`, `mqtts://`, `http://` or `https://`. A Sluice core, `sluice://`,
//     is of kind `rocketmq`.
//  2. The upstream has a key that only one kind has, such as `namesrv` or `stream`.
//  3. It has no `url`, as with only a `token`. It is then of kind `rocketmq`.
//
// A bare `HOST:PORT`, `tls://`, `ws://` and `wss://` do not tell the kind. Every kind logs in with `user`, and
// `password` or `password_file`.
//
// # Values
//
//   - Boolean: `true`, `yes`, `on`, `1`; `false`, `no`, `off`, `0`; in any case.
//   - Choice: in any case, with `-` or `_`.
//   - Size: `64MiB`, `20Gi`, `1GB`, `1048576`. `GB` is a power of 1000, `GiB` and `Gi` of 1024; `1G` is rejected.
//   - Duration: `500ms`, `1h30m`, `3d`, `7 days`. Only `0` needs no unit.
//   - List: `[a, b]` or `a,b`. `;` separates names and addresses too, but not paths or the items of `set` and `remove`.
//   - Address: `127.0.0.1:9876`, `"[::1]:9876"`. `:9876` is rejected; write `0.0.0.0:9876` for every interface.
//   - Path: may begin with `~`, `~user` or `${user.home}`. A relative one starts at the working directory.
//
// Configuration, secret and certificate files may be UTF-8, or UTF-16 with a byte order mark, and may have any
// line endings. A secret key of random bytes is read unchanged.
//
// # YAML
//
// Dotted keys, anchors and merge keys work; tags do not. Top-level keys that start with `x-` are ignored, so they can
// hold anchors. A file has one document, apart from empty ones. The output of `sluice config show` is a valid file once
// you replace its masked secrets. A file with nothing but comments is an error, unless a variable or `--set` gives the
// roles; for the defaults, write `{}`.
//
//	x-store: &store {max_age: 7d, min_free: 2Gi}
//	broker.store: *store
//	sidecar:
//	  store: {<<: *store, index: no}
//
// # Placeholders
//
// Placeholders work in values of every type and from every source, with or without quotes.
//
//   - `${NAME}` or `${env:NAME}` is the environment variable. An unset one is an error.
//   - `${NAME:-default}` has a default for an unset or empty variable. The default may contain placeholders.
//   - `${NAME:?}` must be set and not empty.
//   - `$${` is a literal `${`. Every other `$` is literal too, but Sluice warns about `$NAME` if that variable is set.
//
// A variable's content is not parsed or expanded, so it needs no escaping. A placeholder may use a `SLUICE_` variable
// that names no key. In `set` and `body` of a forwarding route, the `$` before a template field, as in
// `${property.price}`, is a dollar sign. A reload uses the environment with which the process started.
//
// # Secrets
//
// Any password, token or secret key can come from a placeholder or from a reference, which must be the whole value.
//
//   - `${file:/etc/sluice/core.token}` is the file's text without the last line break and trailing blank lines. Leading
//     and trailing spaces count, and cause a warning. The file is read again when it changes.
//   - `${credential:sluice.upstream}` is that systemd credential.
//   - `${env:CORE_TOKEN}` is that environment variable.
//
// A missing or empty secret is an error. For these three references, `config check` and `config show` only warn, because
// they usually run outside the service's environment. No command prints a secret.
//
// # Apache's broker.conf
//
// A file whose name ends in `.conf` or `.properties` is read as the configuration of an Apache RocketMQ broker, and
// selects the broker role alone. `sluice config show -c broker.conf` shows the resulting keys.
//
//   - The syntax is that of Java properties. Quotes and trailing comments would be part of the value, so Sluice reports
//     them. A backslash escapes, so double it in a path or a password. Invalid UTF-8 is read as Latin-1.
//   - Booleans are `true` or `false`. `yes` is rejected, because Apache's broker reads it as false.
//   - Without `namesrvAddr`, the variable `NAMESRV_ADDR` applies. It has no effect on a YAML configuration.
//   - Without `brokerIP1` or `bindAddress`, the broker listens on 127.0.0.1 only. In either format, Sluice warns when a
//     broker would advertise a loopback address to a remote name server.
//   - Unsupported features, such as `enableControllerMode` and DLedger, are errors. Properties that do not apply, such as
//     thread pool sizes, are ignored and listed. `deleteWhen` has no effect: expired files are deleted at any hour.
//   - As at Apache's broker, age and a full disk delete unread messages. `--set broker.store.delete_unread=false` keeps them.
//   - As at Apache's broker, other hosts need no login unless authentication is enabled: every key `anonymous` defaults to true.
//   - YAML keys and other formats are errors. So is a file without a recognizable property; add `brokerName`.
//
// These properties set the keys of `broker.replication`:
//
//   - `brokerRole=SYNC_MASTER` is `role: master` with `ack: sync`, and `SLAVE` is `role: slave` with a `brokerId` above
//     0. A reload can switch between them if `brokerId` stays the same; a master always registers as broker 0.
//   - `ASYNC_MASTER` is a single broker. With `access.peer_secret_file` or `classic_allow` it is a master with
//     `ack: async`. A switch from or to it needs a restart.
//   - `inSyncReplicas` is `min_in_sync`; with `enableAutoInSyncReplicas=true`, `minInSyncReplicas` is. At the default of
//     1, Apache 5 waits for no slave; Sluice waits for those in sync, and continues alone if there are none.
//   - `slaveTimeout` is `max_lag`. `haMasterAddress` is `master`; without it, a slave asks its name servers.
//   - `haListenPort` is the port of `listen`, by default the broker's plus 1. `brokerIP2` is the host of `advertise`,
//     by default `brokerIP1`.
//   - `totalReplicas` and `allAckInSyncStateSet` have no effect: a synchronous master waits for every in-sync slave,
//     or with `role: auto` for a majority.
//
// `access.peer_secret_file`, `protocol`, `classic_allow` and `role: auto` have no property; set them by variable or flag.
//
// # Declared clusters
//
// `cluster.members` changes the defaults below, and a key that you set still wins. `sluice config show` prints the result.
//
//   - `roles`: `sidecar` if `sidecar.upstreams` is set, and otherwise `namesrv` and `broker`. Every host also runs a controller,
//     and the witness nothing else. The controllers need no `sluice controller init` or `replace`.
//   - `controller.id` is the member's name. An entry that is only a host name is named by its first label.
//   - `replication.id` is the number that ends the name (`core-2`), or a single letter's place in the alphabet (`b`), or else a
//     hash of the name. `NAME/ID=HOST` sets it. Addresses and the order of the list may change; names and IDs must not.
//   - `replication.role` is `auto`, and `min_in_sync` is half the members, rounded up.
//   - `controller.peers`, `broker.namesrv` and the advertised addresses have the entries' hosts.
//   - Listeners keep their usual ports, and `controller.listen` is off. With `HOST:PORT`, the name server or RocketMQ input has
//     PORT, the broker or HTTP input PORT+1, replication PORT+2 and the controller PORT+3; `vip_channel` is off.
//   - Listeners use every interface, unless HOST is loopback. If HOST is an IP address of the machine, a sidecar's inputs use only that.
//
// A host finds its entry by its IP addresses, then by its host name, then through DNS. Behind NAT, in a container or with several
// members on one machine, set `SLUICE_CLUSTER_SELF=NAME`. On other machines, `config check` and `config show` assume the first member.
//
// # Checks for automatic fail-over
//
// With `replication.role: auto`, these settings are rejected:
//
//   - Several `replication.controllers` in a process whose own controller has no `peers`: it would elect on its own.
//   - 2, 4 or more than 5 voters: an even number tolerates no more failures than the odd number below it.
//   - A loopback or wildcard address that another host would have to dial.
//   - An address beyond loopback without `access.peer_secret_file`.
//
// A single voter, streams with `ack: memory` or `ack: written`, and inputs that do not fail over (unix sockets and
// tailed files) cause warnings. Groups that share controllers need different names in `replication.group`.
//
// # Declaring a key
//
// A key is a field of Config or of a struct below it. The field's comment is its description, and
// "go generate ./configs" copies it to docs/reference/configuration.md, with the sections above.
// The field's tags declare the rest:
//
//	koanf     the key's name
//	default   its default, written as for --set; on a section, defaults for keys in that section
//	kind      the only upstream kinds that have the key; default_KIND is the default for one kind
//	oneof     the allowed values, separated by ","; synonyms follow a value after "|"
//	range     "least,most" for a number, size or duration
//	format    "path" (~ is expanded), "template" (of a route) or "text"; list items may then contain , and ;
//	join      a string may be written as a list, whose items are joined with this separator
//	overlay   "true": an Overlay may set the key, and all below it
//	secret    "true": the value is masked, and may be a ${file:…} or ${credential:…} reference
//	file      "true": the value names a file, and new content counts as a change of the key
//	reload    "live", "reconnect" (to the upstream) or "restart"; inherited, and "restart" at the top
//	explicit  a reload must not reset the key by omission; the text says what to write instead
//	conf      its broker.conf properties, separated by "|"; after a comma, the unit of a size or
//	          duration, or the JSON field names of a Login
package configs
