// Takes franz-go's schema registry client through the life of a subject, and prints the results as one JSON object.
// The argument is the registry's URL. test_registry_clients.py has the expectations.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// errorCode is the registry's error code, or 0 after a success.
func errorCode(_ any, err error) int {
	var refusal *sr.ResponseError
	if errors.As(err, &refusal) {
		return refusal.ErrorCode
	}
	return must(0, err)
}

func main() {
	ctx := context.Background()
	client := must(sr.NewClient(sr.URLs(os.Args[1])))
	seen := map[string]any{"types": must(client.SupportedTypes(ctx))}

	const subject = "go/orders-value"
	order := func(fields string) sr.Schema {
		return sr.Schema{
			Schema:     `{"type":"record","name":"Order","fields":[{"name":"size","type":"Size"}` + fields + `]}`,
			References: []sr.SchemaReference{{Name: "Size", Subject: "go-size", Version: 1}},
		}
	}
	must(client.CreateSchema(ctx, "go-size", sr.Schema{Schema: `{"type":"enum","name":"Size","symbols":["S"]}`}))
	first := must(client.CreateSchema(ctx, subject, order("")))
	seen["same id again"] = must(client.CreateSchema(ctx, subject, order(""))).ID == first.ID
	seen["same text by id"] = must(client.SchemaTextByID(ctx, first.ID)) == order("").Schema
	seen["references"] = must(client.SchemaByID(ctx, first.ID)).References
	seen["version by lookup"] = must(client.LookupSchema(ctx, subject, order(""))).Version
	seen["referenced by"] = must(client.SchemaReferences(ctx, "go-size", 1))[0].Subject
	seen["delete referenced"] = errorCode(client.DeleteSubject(ctx, "go-size", sr.SoftDelete))

	breaking := order(`,{"name":"price","type":"int"}`)
	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, breaking))
	seen["compatible"], seen["messages"] = verdict.Is, verdict.Messages
	seen["register breaking"] = errorCode(client.CreateSchema(ctx, subject, breaking))
	must(0, client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForward}, subject)[0].Err)
	seen["level"] = client.Compatibility(ctx, subject)[0].Level
	must(0, client.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err)
	seen["register read-only"] = errorCode(client.CreateSchema(ctx, subject, breaking))
	must(0, client.ResetMode(ctx, subject)[0].Err)
	seen["second version"] = must(client.CreateSchema(ctx, subject, breaking)).Version
	must(0, client.ResetCompatibility(ctx, subject)[0].Err)

	seen["soft delete"] = must(client.DeleteSubject(ctx, subject, sr.SoftDelete))
	seen["hard delete"] = must(client.DeleteSubject(ctx, subject, sr.HardDelete))
	seen["get deleted"] = errorCode(client.SchemaByVersion(ctx, subject, -1))

	for kind, text := range map[sr.SchemaType]string{
		sr.TypeJSON:     `{ "type": "string" }`,
		sr.TypeProtobuf: `syntax="proto3"; message Go{}`,
	} {
		created := must(client.CreateSchema(ctx, "go-"+kind.String(), sr.Schema{Schema: text, Type: kind}))
		stored := must(client.SchemaByID(ctx, created.ID))
		seen[stored.Type.String()] = stored.Schema
	}
	must(0, json.NewEncoder(os.Stdout).Encode(seen))
}
