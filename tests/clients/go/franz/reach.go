package main

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"corelane/tests/clients/lines"
)

// reach is where the broker is and how to log in there, before the other options of a client.
func reach(asked lines.Request, others ...kgo.Opt) []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(asked.Broker, ",")...)}
	if security := asked.Security; security != nil {
		options = append(options, kgo.DialTLSConfig(security.TLS()))
		if login := login(security); login != nil {
			options = append(options, kgo.SASL(login))
		}
	}
	return append(options, others...)
}

func login(security *lines.Security) sasl.Mechanism {
	switch security.Mechanism {
	case "PLAIN":
		return plain.Auth{User: security.Username, Pass: security.Password}.AsMechanism()
	case "SCRAM-SHA-512":
		return scram.Auth{User: security.Username, Pass: security.Password}.AsSha512Mechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: security.Token}.AsMechanism()
	}
	return nil
}
