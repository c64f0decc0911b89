package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// probe is Probe.java. This client has no setting for the interval of route refreshes; with renew, a failed
// send replaces the producer instead.
func probe(o options) error {
	rlog.SetLogLevel("fatal")
	nameServers := strings.Split(o.namesrv, ";")
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(nameServers), consumer.WithGroupName(o.topic+"-consumer"),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	if err != nil {
		return err
	}
	err = c.Subscribe(o.topic, consumer.MessageSelector{}, func(_ context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range msgs {
			fmt.Println("got", time.Now().UnixMilli(), m.GetKeys())
		}
		return consumer.ConsumeSuccess, nil
	})
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	for n := 0; ; {
		// Producers with the same instance name share their routes.
		p, err := rocketmq.NewProducer(producer.WithNameServer(nameServers), producer.WithInstanceName(fmt.Sprint(o.instance, "-", n)))
		if err != nil {
			return err
		}
		if err := p.Start(); err != nil {
			return err
		}
		for ok := true; ok || !o.renew; n++ {
			ok = sendNumber(p, o.message(n), n)
			time.Sleep(50 * time.Millisecond)
		}
		if err := p.Shutdown(); err != nil {
			return err
		}
	}
}

func sendNumber(p rocketmq.Producer, m *primitive.Message, n int) bool {
	r, err := p.SendSync(context.Background(), m)
	if err == nil && r.Status != primitive.SendOK {
		err = fmt.Errorf("status %d", r.Status)
	}
	if err != nil {
		fmt.Println("failed", time.Now().UnixMilli(), n, strings.ReplaceAll(err.Error(), "\n", " "))
		return false
	}
	fmt.Println("sent", time.Now().UnixMilli(), n, r.MessageQueue.BrokerName)
	return true
}
