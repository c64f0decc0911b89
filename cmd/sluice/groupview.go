package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

func renderGroupSummaries(w io.Writer, groups []groupSummary) error {
	rows := [][]any{{"GROUP", "MODE", "MEMBERS", "LAG", "RETRIES", "DEAD LETTERS", "TOPICS"}}
	for _, g := range groups {
		rows = append(rows, []any{g.Name, g.Mode, g.Members, g.Lag, g.Retries, g.DeadLetters, listCell(g.Topics)})
	}
	return table(w, rows)
}

func renderConsumerGroup(w io.Writer, g *clusteradmin.Group) error {
	settings := [][]any{{"BROKER", "ENABLED", "ORDERED", "MAX RETRIES", "RETRY QUEUES", "PRIORITY FACTOR"}}
	for _, s := range g.Settings {
		settings = append(settings, []any{s.Broker, yesNo(s.Enabled), yesNo(s.Ordered), s.MaxRetries, s.RetryQueues, s.PriorityFactor})
	}
	members := [][]any{{"MEMBER", "ADDRESS", "LANGUAGE"}}
	for _, m := range g.Members {
		members = append(members, []any{m.ClientID, m.Address, m.Language})
	}
	subscriptions := [][]any{{"SUBSCRIPTION", "TYPE", "FILTER"}}
	for _, s := range g.Subscriptions {
		subscriptions = append(subscriptions, []any{s.Topic, s.Type, s.Expression})
	}
	err := table(w, [][]any{
		{"Group:", g.Name}, {"Mode:", g.Mode}, {"Lag:", g.Lag}, {"Retries:", g.Retries}, {"Dead letters:", g.DeadLetters}, {"Unacknowledged:", g.Unacknowledged},
	})
	return errors.Join(err, furtherTable(w, settings), furtherTable(w, members), furtherTable(w, subscriptions), furtherTable(w, queueLagRows(g.Queues)))
}

func queueLagRows(queues []clusteradmin.QueueLag) [][]any {
	rows := [][]any{{"TOPIC", "BROKER", "QUEUE", "MIN", "MAX", "COMMITTED", "LAG", "OLDEST", "UNACKNOWLEDGED"}}
	for _, q := range queues {
		age := "-"
		if q.OldestAge > 0 {
			age = q.OldestAge.Round(time.Second).String()
		}
		rows = append(rows, []any{q.Topic, q.Broker, q.Queue, q.Min, q.Max, offsetCell(q.Committed), q.Lag, age, q.Unacknowledged})
	}
	return rows
}

func offsetCell(offset *int64) string {
	if offset == nil {
		return "-"
	}
	return fmt.Sprint(*offset)
}

func renderQueueLags(w io.Writer, g groupLag) error {
	if len(g.Queues) == 0 {
		return printLine(w, "The brokers have no offsets of group %s.", g.Group)
	}
	return errors.Join(table(w, queueLagRows(g.Queues)), printLine(w, "Lag: %d, retries: %d, unacknowledged: %d", g.Lag, g.Retries, g.Unacknowledged))
}

// renderTopicLags prints one row for each group and topic. It omits retry topics with nothing to show.
func renderTopicLags(w io.Writer, groups []groupLag) error {
	rows := [][]any{{"GROUP", "TOPIC", "LAG", "UNACKNOWLEDGED"}}
	for _, g := range groups {
		var lag, unacknowledged int64
		for i, q := range g.Queues { // sorted by topic
			lag += q.Lag
			unacknowledged += q.Unacknowledged
			if i+1 < len(g.Queues) && g.Queues[i+1].Topic == q.Topic {
				continue
			}
			if lag > 0 || unacknowledged > 0 || !q.Retry {
				rows = append(rows, []any{g.Group, q.Topic, lag, unacknowledged})
			}
			lag, unacknowledged = 0, 0
		}
	}
	return table(w, rows)
}
