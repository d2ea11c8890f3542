// franz-go writes a record to the topic `secure` in each way that test_security.py lists on stdin.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	var ways []struct{ Address, Ca, Certificate, Mechanism, Password, Token string }
	must(0, json.NewDecoder(os.Stdin).Decode(&ways))
	for _, way := range ways {
		options := []kgo.Opt{kgo.SeedBrokers(way.Address)}
		if way.Ca != "" {
			config := &tls.Config{RootCAs: x509.NewCertPool()}
			config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(way.Ca)))
			if way.Certificate != "" {
				config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(way.Certificate, way.Certificate))}
			}
			options = append(options, kgo.DialTLSConfig(config))
		}
		if way.Mechanism != "" {
			options = append(options, kgo.SASL(map[string]sasl.Mechanism{
				"PLAIN":         plain.Auth{User: "alice", Pass: way.Password}.AsMechanism(),
				"SCRAM-SHA-256": scram.Auth{User: "alice", Pass: way.Password}.AsSha256Mechanism(),
				"SCRAM-SHA-512": scram.Auth{User: "alice", Pass: way.Password}.AsSha512Mechanism(),
				"OAUTHBEARER":   oauth.Auth{Token: way.Token}.AsMechanism(),
			}[way.Mechanism]))
		}
		client := must(kgo.NewClient(options...))
		must(client.ProduceSync(context.Background(), &kgo.Record{Topic: "secure", Value: []byte("go")}).First())
		client.Close()
		fmt.Println("ok")
	}
}
