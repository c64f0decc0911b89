// Command sluice is the one binary: an edge gateway with a local spool, and the name server and
// the broker it is compatible with. Roles are chosen by configuration.
//
// "go generate ./cmd/sluice" copies the sections below, and each command's help, to docs/reference/commands.md.
//
// # Output and exit codes
//
// Results go to stdout. Errors go to stderr, as one line. The exit code is 0 for success, 1 if the command failed or
// you declined its question, and 2 for wrong arguments or configuration, in which case nothing was changed.
// A command also fails if an argument or filter names something that does not exist, if it reached only some servers, skipped
// damage or was interrupted before its end, or if it could not write its output. An empty list for valid names is a success.
// `reconcile` exits with 3 if it found no difference but could not check everything.
//
// With `--json`, stdout contains only JSON, and an empty list is `[]`. Commands that stream (`send`, `consume`,
// `status --watch`) print one object per line. `query`, `spool dump`, `spool get` and `group dlq list --json` print one
// message per line, and nothing if there is none.
//
// On a terminal, control characters, bidirectional controls and invalid UTF-8 appear as escapes such as `\x1b`. Tables,
// errors and JSON are escaped wherever they go. In a pipe or file, `consume` and `dlq show --body` write bodies unchanged.
//
// Durations accept days of 24 hours, as in `7d` or `1d12h`. `--from`, `--to`, `--since` and `--until` all take the same positions and times.
//
// `--send` and `--consume` name the rights of users and of edges.
//
// # Confirmation
//
// Commands with `--yes` ask before they destroy anything if stdin is a terminal. Without a terminal they proceed, unless
// unread or undelivered messages would be lost, or cannot be counted. They then say how many, change nothing, and exit
// with 2. That concerns `topic delete`, `group delete`, `group reset`, `dlq drop`, `spool forget`, and `edge forget` of a
// revoked edge. `upstream discard` and `replica resync` always need a terminal or `--yes`.
//
// # Choosing the server
//
// Commands that manage a running process, such as `status`, `reload` and `dlq`, use its control socket, so run them as
// its user or as root. They look in the data directory of `./sluice.yaml`, in `./sluice-data`, and then at the installed service. Select another process with
// `--data DIR`, `--instance NAME`, `-c FILE`, `$SLUICE_DATA` or `$SLUICE_CONFIG`. With `--edge ID`, they call that edge through
// its core instead.
//
// Commands that use the RocketMQ protocol also work with Apache's clusters, except `edge`. They connect to the first of
// these that applies:
//
//  1. The name servers or sidecar given with `-n`, or those of the configuration or local process given with `-c`, `--data` or `--instance`.
//  2. The addresses in `$NAMESRV_ADDR`.
//  3. A name server on `127.0.0.1:9876`.
//  4. The name server or sidecar of the process that `sluice status` finds.
//  5. A sidecar on `127.0.0.1:9800`. This works for users who cannot open the control socket.
//
// If a server from step 1 or 2 is down, the command never tries another. `--verbose` logs the chosen address. Only `send`,
// `consume`, `query`, `route`, `topic list` and `topic describe` choose a sidecar in steps 4 and 5. Set `NAMESRV_ADDR` on a
// host that runs a name server and a sidecar as separate processes, or those six use the sidecar while the name server is down.
//
// Without `--access-key`, commands sign as `access.admin` of the configuration or process that they took the address from.
// To use that credential with a server that you name with `-n`, `--broker` or `--server`, add `-c`. `$SLUICE_CONFIG` is not
// enough, so that a forgotten variable cannot sign requests to another cluster. A running
// process supplies its own addresses and password. Otherwise, relative paths in the file start at the current directory, as for `run`.
//
// `cluster`, `topic`, `group`, `user`, `acl` and `edge` use every master that the name server knows. If one fails, or a
// broker name has none, they name it and exit with 1.
//
// The TLS flags apply to name servers and brokers, but not to unix sockets. A client key must be unencrypted.
package main
