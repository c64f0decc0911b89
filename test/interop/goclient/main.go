// Goclient sends or consumes with Apache's Go client. It takes the options and
// prints the lines of the Java program in ../java. Exit codes: 0 done, 1
// failed, 2 wrong usage, 3 time is up.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

type options struct {
	namesrv, topic, group, tags, tag, sql, instance string
	keys                                            primitive.Credentials
	count, batch, expect, timeout                   int
	first, delayLevel, delayMillis                  int
	fail, level, retries                            int
	orderly, stay, renew, tls                       bool
}

var errTime = errors.New("time is up")

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: goclient produce|consume --namesrv ADDR --topic NAME …")
		os.Exit(2)
	}
	var o options
	flags := flag.NewFlagSet("goclient", flag.ExitOnError)
	flags.StringVar(&o.namesrv, "namesrv", "", "")
	flags.StringVar(&o.topic, "topic", "", "")
	flags.StringVar(&o.group, "group", "interop-"+os.Args[1], "")
	flags.StringVar(&o.tags, "tags", "", "")
	flags.StringVar(&o.tag, "tag", "*", "")
	flags.StringVar(&o.instance, "instance", strconv.Itoa(os.Getpid()), "")
	flags.StringVar(&o.keys.AccessKey, "access-key", "", "")
	flags.StringVar(&o.keys.SecretKey, "secret-key", "", "")
	flags.IntVar(&o.count, "count", 1, "")
	flags.IntVar(&o.batch, "batch", 1, "")
	flags.IntVar(&o.expect, "expect", 1<<30, "")
	flags.IntVar(&o.timeout, "timeout", 60, "seconds")
	flags.StringVar(&o.sql, "sql", "", "")
	flags.IntVar(&o.first, "first", 0, "")
	flags.IntVar(&o.delayLevel, "delay-level", 0, "")
	flags.IntVar(&o.delayMillis, "delay-millis", 0, "")
	flags.IntVar(&o.fail, "fail", 0, "")
	flags.IntVar(&o.level, "level", 0, "")
	flags.IntVar(&o.retries, "retries", -1, "")
	for name, to := range map[string]*bool{"stay": &o.stay, "orderly": &o.orderly, "renew": &o.renew, "tls": &o.tls} { // "--stay true", as for Java
		flags.Func(name, "", func(text string) (err error) { *to, err = strconv.ParseBool(text); return err })
	}
	_ = flags.Parse(os.Args[2:])
	rlog.SetLogLevel("error")
	var err error
	switch os.Args[1] {
	case "produce":
		err = withProducer(o, produce)
	case "consume":
		err = consume(o)
	case "bench":
		err = bench(flags.Arg(0) == "tuned")
	case "probe":
		err = probe(o)
	case "transact":
		err = transact(o)
	case "request":
		err = withProducer(o, request)
	case "reply":
		err = withProducer(o, reply)
	default:
		err = fmt.Errorf("unknown command %s", os.Args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		if errors.Is(err, errTime) {
			os.Exit(3)
		}
		os.Exit(1)
	}
}
