//go:build ignore

// franz-go runs the roles that counters.py describes.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	ctx     = context.Background()
	ends    atomic.Bool
	padding = strings.Repeat("x", 400)
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func round(name string, n int) (records []*kgo.Record) {
	for partition := range int32(3) {
		key, value := fmt.Appendf(nil, "%s-%d", name, n%5), fmt.Appendf(nil, "%s %d %s", name, n, padding)
		records = append(records, &kgo.Record{Partition: partition, Key: key, Value: value})
	}
	return records
}

func produce(client *kgo.Client, name string) {
	n := 0
	for ; !ends.Load(); n++ {
		for _, record := range round(name, n) {
			number := n
			client.Produce(ctx, record, func(_ *kgo.Record, err error) {
				check(err)
				fmt.Println("written", name, number)
			})
		}
		time.Sleep(100 * time.Millisecond)
	}
	check(client.Flush(ctx))
	fmt.Println("finished", name, n)
}

func transact(client *kgo.Client, name string) {
	run := func(n int, end kgo.TransactionEndTry) {
		check(client.BeginTransaction())
		check(client.ProduceSync(ctx, round(name, n)...).FirstErr())
		check(client.EndTransaction(ctx, end))
	}
	n := 0
	for ; !ends.Load(); n++ {
		if n%3 == 0 {
			run(-1, kgo.TryAbort)
		}
		run(n, kgo.TryCommit)
		fmt.Println("written", name, n)
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Println("finished", name, n)
}

func consume(client *kgo.Client, name string) {
	for {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			fmt.Println("consumed", name, record.Partition, record.Offset, strings.TrimSuffix(string(record.Value), " "+padding))
		})
	}
}

func main() {
	for _, spec := range os.Args[2:] {
		fields := strings.Split(spec, ":")
		name, role, topic := fields[0], fields[1], fields[2]
		options := []kgo.Opt{kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ClientID(fields[3]), kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(200 * time.Millisecond)}
		run := produce
		switch role {
		case "transactional":
			run, options = transact, append(options, kgo.TransactionalID(name), kgo.TransactionTimeout(5*time.Minute))
		case "consumer":
			run, options = consume, append(options, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		}
		client, err := kgo.NewClient(options...)
		check(err)
		go run(client, name)
	}
	io.Copy(io.Discard, os.Stdin)
	ends.Store(true)
	time.Sleep(time.Hour)
}
