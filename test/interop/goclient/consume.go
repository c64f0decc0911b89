package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

func consume(o options) (err error) {
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{o.namesrv}), consumer.WithGroupName(o.group),
		consumer.WithInstance(o.instance), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
		consumer.WithConsumeGoroutineNums(1), consumer.WithCredentials(o.keys), consumer.WithTls(o.tls),
		consumer.WithConsumerOrder(o.orderly), consumer.WithMaxReconsumeTimes(int32(o.retries)))
	if err != nil {
		return err
	}
	var mu sync.Mutex
	seen, tries := map[string]bool{}, map[string]int{}
	done := make(chan struct{})
	end := sync.OnceFunc(func() { close(done) })
	if o.stay {
		go func() { _, _ = io.Copy(io.Discard, os.Stdin); end() }()
	}
	selector := consumer.MessageSelector{Type: consumer.TAG, Expression: o.tag}
	if o.sql != "" {
		selector = consumer.MessageSelector{Type: consumer.SQL92, Expression: o.sql}
	}
	err = c.Subscribe(o.topic, selector, func(ctx context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		mu.Lock()
		defer mu.Unlock()
		for _, m := range msgs {
			sum := sha256.Sum256(m.Body)
			fmt.Printf("%d\t%d\t%s\t%s\t%s\t%s\t%s\t%d\n", m.Queue.QueueId, m.QueueOffset, m.MsgId, m.GetKeys(), m.GetTags(),
				m.GetShardingKey(), hex.EncodeToString(sum[:8]), m.ReconsumeTimes)
			if tries[m.MsgId]++; tries[m.MsgId] <= o.fail {
				return failed(ctx, o), nil
			}
			seen[m.MsgId] = true
		}
		if len(seen) >= o.expect {
			end()
		}
		return consumer.ConsumeSuccess, nil
	})
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	fmt.Println("# started")
	defer func() { err = errors.Join(err, c.Shutdown()) }()
	select {
	case <-done:
		return nil
	case <-time.After(time.Duration(o.timeout) * time.Second):
		mu.Lock()
		defer mu.Unlock()
		return fmt.Errorf("%w: %d of %d messages", errTime, len(seen), o.expect)
	}
}

// failed is the answer of a consumer that could not work on a message.
func failed(ctx context.Context, o options) consumer.ConsumeResult {
	if c, ok := primitive.GetOrderlyCtx(ctx); ok {
		c.SuspendCurrentQueueTimeMillis = 10
		return consumer.SuspendCurrentQueueAMoment
	}
	if c, ok := primitive.GetConcurrentlyCtx(ctx); ok {
		c.DelayLevelWhenNextConsume = o.level
	}
	return consumer.ConsumeRetryLater
}
