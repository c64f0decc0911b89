package main

import (
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/hint"
)

// A glossary translates the words of other brokers' and shippers' tools. Both columns are lists with ", " between their items.
// A word that follows a command's name, as in "topic produce", applies only to that command.
type glossary []struct{ words, meanings string }

// foreignCommands has the ends of command paths as its meanings, so "list" is the list of any group.
var foreignCommands = glossary{
	{"pub, publish, produce, producer, sendMessage, topic produce, topic pub, topic publish, topic send", "send"},
	{"sub, subscribe, tail, tap, receive, consumeMessage, printMsg, topic consume, topic sub, topic subscribe, topic tail", "consume, bench pull"},
	{"search, find, queryMsgById, queryMsgByKey, queryMsgByUniqueKey", "query"},
	{"serve, server, start, up, daemon, agent, sidecar, namesrv, edge run, edge start", "run"},
	{"ps, top, health, ping, info, stat, stats, inputs, brokerStatus", "status, spool stat"},
	{"ls, get", "list"},
	{"describe, show, info, inspect, get, view, status", "describe, show, edge status, replica status, controller status, spool stat"},
	{"add, new, create", "create, edge token, acl grant"},
	{"rm, remove, del, delete, drop", "delete, dlq drop, edge forget, edge revoke, acl revoke, cluster forget"},
	{"edit, alter, set", "update"},
	{"validate, lint, check, config test, config verify", "config check, spool verify"},
	{"conf, cfg", "config"},
	{"generate, config init", "config default"},
	{"config reload, config apply", "reload"},
	{"enroll, edge enroll, edge join", "join"},
	{"log, edge tail", "edge logs"},
	{"fleet", "edge"},
	{"consumer, consumers, consumer-group, consumer-groups", "group"},
	{"consumerProgress, offsets", "group lag"},
	{"seek, reset-offsets, resetOffsetByTime", "group reset"},
	{"broker, brokers, nodes, broker list, broker ls, server list, server ls, cluster info, cluster status, cluster describe, cluster health", "cluster list"},
	{"routes, outputs, sinks, route list, route ls, route show, route status, upstream status, upstream show, upstream describe", "upstream list"},
	{"topicStatus", "topic describe"},
	{"edge config", "config show, edge apply"},
	{"topicRoute, topic route", "route"},
	{"dead-letters", "dlq"},
	{"retry, redrive, requeue", "dlq replay, dlq redeliver"},
	{"auth", "user, acl"},
	{"passwd", "user update"},
	{"benchmark, perf", "bench"},
}

// processWords name the process before a verb, as in 'server start'. Sluice's commands leave them out.
var processWords = []string{"server", "daemon", "agent", "node", "sidecar", "broker", "namesrv", "core"}

// foreignFlags has flags, arguments in capitals, and whole command lines as its meanings. The first that a command has is the hint.
var foreignFlags = glossary{
	{"--server, --servers, --bootstrap-server, --broker-list, --broker, --brokers, --host, --port, --url, --addr, --address, --nameserver, --namesrvAddr, -s, -b", "--address, --namesrv"},
	{"--user, --username, -u", "USER, --access-key"},
	{"--password, --pass, --password-file, --secret-key", "--password-file, --secret-key-file"},
	{"--cafile, --cacert, --ca", "--tls-ca"},
	{"--cert", "--tls-cert"},
	{"--insecure", "--tls-insecure"},
	{"--conf, --config-file, --creds, run --file, run -f", "--config"},
	{"--file, -f, spool export --output, spool export -o", "FILE"},
	{"--data-dir", "--data, DIR"},
	{"run --role, run --roles", "--set roles=ROLE"},
	{"run --verbose, run --debug, run --log-level, run -v", "--set log.level=debug"},
	{"run --dry-run, run --check, run -t", "sluice config check"},
	{"--topic, --subject, -t", "TOPIC, --topic"},
	{"--message, --body, --payload, -m", "MESSAGE"},
	{"--header, -H", "--property"},
	{"-k", "--key"},
	{"--group, --group-id, --consumer-group, -g, -G", "GROUP, --group"},
	{"consume --from-beginning, consume --all", "--from first"},
	{"consume --offset, consume --since, consume -o", "--from"},
	{"group reset --to-earliest", "--to first"},
	{"group reset --to-latest", "--to last"},
	{"--max-messages, --num, --limit, edge logs --tail", "--count, --lines, --limit"},
	{"--partitions", "--queues"},
	{"--partition", "--queue"},
	{"--output, -o", "--out, --json"},
	{"--format", "--json"},
	{"--follow", "--watch"},
	{"--token", "TOKEN"},
	{"--edges", "--edge, ID, PATTERN"},
	{"--ttl", "--expires"},
	{"join --name, edge token --name", "--id"},
	{"--pub, --publish, --allow-pub, edge token --topic, edge token --topics, edge update --topic, edge update --topics", "--send"},
	{"--sub, --subscribe, --allow-sub, --receive", "--consume"},
	{"user update --send, user update --consume", "sluice acl grant"},
	{"acl grant --send", "--actions pub"},
	{"acl grant --consume", "--actions sub"},
	{"sluice -c, sluice --config", "sluice run"},
}

// lookUp returns the meanings of a word. Case and separators count only in a word that ends in a one-letter flag.
func (g glossary) lookUp(word string) (meanings []string) {
	matches := func(known string) bool {
		if known[len(known)-2] == '-' {
			return known == word
		}
		return hint.Fold(known) == hint.Fold(word)
	}
	for _, row := range g {
		if slices.ContainsFunc(strings.Split(row.words, ", "), matches) {
			meanings = append(meanings, strings.Split(row.meanings, ", ")...)
		}
	}
	return meanings
}
