// Uses the generated Go client against the node that URL and TOKEN name.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"reflect"

	client "overlane"
)

func must[T any](result T, _ *http.Response, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return result
}

func expect[T any](expected, found T) {
	if !reflect.DeepEqual(expected, found) {
		log.Panicf("expected %v, but found %v", expected, found)
	}
}

func main() {
	config := client.NewConfiguration()
	config.Servers = client.ServerConfigurations{{URL: os.Getenv("URL")}}
	api := client.NewAPIClient(config).DefaultAPI
	ctx := context.WithValue(context.Background(), client.ContextAccessToken, os.Getenv("TOKEN"))

	body, err := os.Open("body")
	if err != nil {
		log.Panic(err)
	}
	must(api.SendMessage(ctx).To("self").Wait("60s").Body(body).Execute())
	var second client.BatchMessage
	second.SetText("3 valves")
	batch := client.BatchRequest{Messages: []client.BatchMessage{second}}
	must(api.SendBatch(ctx).To("self").Wait("60s").BatchRequest(batch).Execute())

	var texts []string
	var ids client.MessageIds
	for _, message := range must(api.Receive(ctx).Max(10).Wait("60s").Execute()).Messages {
		texts = append(texts, message.GetText())
		ids.Ids = append(ids.Ids, message.Id)
	}
	expect([]string{"2 pumps", "3 valves"}, texts)
	expect(2, must(api.ExtendLeases(ctx).MessageIds(ids).Execute()).Settled)
	expect(2, must(api.Ack(ctx).MessageIds(ids).Execute()).Settled)
}
