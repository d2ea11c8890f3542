// An idempotent sarama producer, and optionally a group consumer. test_libraries.py describes the input and the output.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	servers := flag.String("servers", "", "the bootstrap servers")
	topic := flag.String("consume", "", "a topic to consume")
	holdsRetries := flag.Bool("hold-retries", false, "back off until a record has failed")
	flag.Parse()

	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	// The ten records of an input line form one batch.
	config.Producer.Flush.Messages, config.Producer.Flush.Frequency = 10, time.Second
	// The default retries end before a failover does.
	config.Producer.Retry.Max, config.Metadata.Retry.Max = 1000, 1000

	hasFailed := make(chan struct{})
	if *holdsRetries {
		config.Producer.Retry.BackoffFunc = func(_, _ int) time.Duration {
			fmt.Println("retrying")
			<-hasFailed
			return config.Producer.Retry.Backoff
		}
	}

	addresses := strings.Split(*servers, ",")
	producer := must(sarama.NewAsyncProducer(addresses, config))
	go report(producer, sync.OnceFunc(func() { close(hasFailed) }))
	if *topic != "" {
		go consume(must(sarama.NewConsumerGroup(addresses, "sarama", config)), *topic)
	}

	for input := json.NewDecoder(os.Stdin); input.More(); {
		var records []struct {
			Topic, Value string
			Partition    int32
		}
		must(0, input.Decode(&records))
		for _, it := range records {
			producer.Input() <- &sarama.ProducerMessage{Topic: it.Topic, Partition: it.Partition, Value: sarama.StringEncoder(it.Value)}
		}
	}
}

func report(producer sarama.AsyncProducer, onFailure func()) {
	for {
		select {
		case record := <-producer.Successes():
			fmt.Println("acknowledged", record.Value)
		case failure := <-producer.Errors():
			fmt.Println("failed", failure.Msg.Value, failure.Err)
			onFailure()
		}
	}
}

// Consume returns at every rebalance.
func consume(group sarama.ConsumerGroup, topic string) {
	for {
		if err := group.Consume(context.Background(), []string{topic}, printer{}); err != nil {
			fmt.Println("rejoining:", err)
			time.Sleep(time.Second)
		}
	}
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Println("consumed", string(record.Value))
		session.MarkMessage(record, "")
	}
	return nil
}
