// franz-go's sr writes and reads the records that test_registry_clients.py lists on stdin. It has no codecs of its own, so
// Avro and Protobuf are compiled from the text that the registry returns.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"os"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	ID       string `json:"id" avro:"id"`
	Quantity int    `json:"quantity" avro:"quantity"`
	Customer struct {
		Name string `json:"name" avro:"name"`
	} `json:"customer" avro:"customer"`
}

type job struct {
	Format               sr.SchemaType
	Topic, Value, Header string
	Order                *order
	InHeader             bool
}

var (
	ctx    = context.Background()
	wire   sr.ConfluentHeader
	client *sr.Client
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func referenced(schema sr.Schema) (name, text string) {
	reference := schema.References[0]
	return reference.Name, must(client.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema.Schema
}

func avroType(schema sr.Schema) avro.Schema {
	cache := new(avro.SchemaCache)
	_, text := referenced(schema)
	must(avro.ParseWithCache(text, "", cache))
	return must(avro.ParseWithCache(schema.Schema, "", cache))
}

func newMessage(schema sr.Schema, index []int) *dynamicpb.Message {
	name, text := referenced(schema)
	sources := protocompile.SourceAccessorFromMap(map[string]string{name: text, "order.proto": schema.Schema})
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}
	return dynamicpb.NewMessage(must(compiler.Compile(ctx, "order.proto"))[0].Messages().Get(index[0]))
}

func write(job job, texts [3]string) map[string]string {
	name := texts[0]
	must(client.CreateSchema(ctx, name, sr.Schema{Schema: texts[1], Type: job.Format}))
	references := []sr.SchemaReference{{Name: name, Subject: name, Version: 1}}
	created := must(client.CreateSchema(ctx, job.Topic+"-value", sr.Schema{Schema: texts[2], Type: job.Format, References: references}))

	var index []int
	payload := must(json.Marshal(job.Order))
	switch job.Format {
	case sr.TypeAvro:
		payload = must(avro.Marshal(avroType(created.Schema), job.Order))
	case sr.TypeProtobuf:
		index = []int{1}
		message := newMessage(created.Schema, index)
		must(0, protojson.Unmarshal(payload, message))
		payload = must(proto.Marshal(message))
	}

	if job.InHeader {
		header := must(wire.AppendEncodeGUID(nil, created.GUID, index))
		return map[string]string{"value": hex.EncodeToString(payload), "header": hex.EncodeToString(header)}
	}
	return map[string]string{"value": hex.EncodeToString(append(must(wire.AppendEncode(nil, created.ID, index)), payload...))}
}

func read(job job) (result order) {
	var schema sr.Schema
	var payload []byte
	framed := must(hex.DecodeString(job.Header + job.Value))
	if job.Header == "" {
		id, rest, err := wire.DecodeID(framed)
		schema, payload = must(client.SchemaByID(ctx, must(id, err))), rest
	} else {
		guid, rest, err := wire.DecodeGUID(framed)
		schema, payload = must(client.SchemaByGUID(ctx, must(guid, err))).Schema, rest
	}

	switch schema.Type {
	case sr.TypeAvro:
		must(0, avro.Unmarshal(avroType(schema), payload, &result))
	case sr.TypeProtobuf:
		index, rest, err := wire.DecodeIndex(payload, 1)
		message := newMessage(schema, must(index, err))
		must(0, proto.Unmarshal(rest, message))
		must(0, json.Unmarshal(must(protojson.Marshal(message)), &result))
	case sr.TypeJSON:
		must(0, json.Unmarshal(payload, &result))
	}
	return result
}

func main() {
	var request struct {
		URL     string
		Schemas map[string][3]string
		Jobs    []job
	}
	must(0, json.NewDecoder(os.Stdin).Decode(&request))
	client = must(sr.NewClient(sr.URLs(request.URL)))

	var results []any
	for _, job := range request.Jobs {
		if job.Order != nil {
			results = append(results, write(job, request.Schemas[job.Format.String()]))
		} else {
			results = append(results, read(job))
		}
	}
	must(0, json.NewEncoder(os.Stdout).Encode(results))
}
