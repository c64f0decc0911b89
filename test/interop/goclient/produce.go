package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

func (o options) producer() []producer.Option {
	return []producer.Option{producer.WithNameServer([]string{o.namesrv}), producer.WithGroupName(o.group),
		producer.WithInstanceName(o.instance), producer.WithRetry(2), producer.WithCredentials(o.keys), producer.WithTls(o.tls)}
}

// withProducer runs a command with a producer that has started.
func withProducer(o options, command func(options, rocketmq.Producer) error) error {
	p, err := rocketmq.NewProducer(o.producer()...)
	if err != nil {
		return err
	}
	if err := p.Start(); err != nil {
		return err
	}
	return errors.Join(command(o, p), p.Shutdown())
}

// message makes up the message of a number.
func (o options) message(n int) *primitive.Message {
	m := primitive.NewMessage(o.topic, fmt.Appendf(nil, "message %d ü中", n))
	m.WithKeys([]string{strconv.Itoa(n)})
	m.WithProperty("number", strconv.Itoa(n))
	if tags := strings.Split(o.tags, ","); o.tags != "" {
		m.WithTag(tags[n%len(tags)])
	}
	if o.delayLevel > 0 {
		m.WithDelayTimeLevel(o.delayLevel)
	}
	if o.delayMillis > 0 {
		m.WithProperty("TIMER_DELAY_MS", strconv.Itoa(o.delayMillis))
	}
	return m
}

func produce(o options, p rocketmq.Producer) error {
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	for n := 0; n < o.count; n += o.batch {
		var batch []*primitive.Message
		for i := n; i < min(n+o.batch, o.count); i++ {
			batch = append(batch, o.message(o.first+i))
		}
		r, err := p.SendSync(context.Background(), batch...)
		if err != nil {
			return err
		}
		if r.Status != primitive.SendOK {
			return fmt.Errorf("message %d: status %d", n, r.Status)
		}
		// This client gives the messages of a batch no unique keys: their
		// consumer sees offset ids.
		ids := strings.Split(r.OffsetMsgID, ",")
		for i, m := range batch {
			id := ids[min(i, len(ids)-1)]
			if unique := m.GetProperty(primitive.PropertyUniqueClientMessageIdKeyIndex); unique != "" {
				id = unique
			}
			fmt.Fprintf(out, "%d %d %s %s\n", r.MessageQueue.QueueId, r.QueueOffset+int64(i), id, m.GetKeys())
		}
	}
	return nil
}
