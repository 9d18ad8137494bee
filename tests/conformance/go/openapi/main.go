// Uses the client that oapi-codegen generates into this package. The arguments are the URL and a token.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func signIn(_ context.Context, request *http.Request) error {
	request.Header.Set("Authorization", os.Args[2])
	return nil
}

func main() {
	ctx, key, seen := context.Background(), "go/a b", map[string]any{}
	client := must(NewClientWithResponses(os.Args[1], WithRequestEditorFn(signIn)))

	first := must(client.StoreKeyWithTextBodyWithResponse(ctx, key, nil, "one")).JSON201
	unchanged := &StoreKeyParams{IfMatch: new(fmt.Sprintf(`"%d"`, first.ModRevision))}
	must(client.StoreKeyWithTextBodyWithResponse(ctx, key, unchanged, "two"))
	seen["created"] = first.Created
	at := &ReadKeyParams{Revision: &ReadKeyParamsRevision{}}
	check(at.Revision.FromReadKeyParamsRevision0(first.ModRevision))
	earlier := must(client.ReadKeyWithResponse(ctx, key, at))
	seen["values"] = []*string{earlier.JSON200.Value, must(client.ReadKeyWithResponse(ctx, key, nil)).JSON200.Value}
	since := &WatchParams{Prefix: new("go/"), Since: &WatchParamsSince{}}
	check(since.Since.FromWatchParamsSince0(first.ModRevision))
	changes := must(client.WatchWithResponse(ctx, since)).JSON200
	seen["watched"] = []*string{changes.Events[0].Value}
	seen["undone"] = must(client.UndoWithResponse(ctx, Undo{Revision: &changes.Revision})).JSON200.Restored

	create := Transaction{
		If:   &[]Condition{{Key: new("go/t"), Exists: new(false)}},
		Then: &[]Operation{{Put: new("go/t"), Value: new("1")}},
	}
	transact := func() bool { return must(client.TransactWithResponse(ctx, create)).JSON200.Succeeded }
	seen["succeeded"] = []bool{transact(), transact()}
	seen["imported"] = must(client.ImportKeysWithTextBodyWithResponse(ctx, nil, `{"go/i": "1"}`)).JSON200.Added

	lease := must(client.GrantLeaseWithResponse(ctx, NewLease{Ttl: 600})).JSON201.Id
	must(client.StoreKeyWithTextBodyWithResponse(ctx, "go/held", &StoreKeyParams{Lease: &lease}, "1"))
	seen["renewed"] = must(client.RenewLeaseWithResponse(ctx, lease)).JSON200.Ttl
	var listed []string
	for _, pair := range must(client.ListKeysWithResponse(ctx, &ListKeysParams{Prefix: new("go/")})).JSON200.Keys {
		listed = append(listed, pair.Key)
	}
	seen["listed"] = listed
	must(client.RevokeLeaseWithResponse(ctx, lease))
	problem := must(client.ReadKeyWithResponse(ctx, "go/held", nil)).JSON404
	seen["problem"] = []any{problem.Status, problem.Type}

	seen["deleted"] = must(client.DeleteKeyWithResponse(ctx, "go/t", nil)).JSON200.Deleted
	members := must(client.ClusterMemberListWithResponse(ctx, EtcdserverpbMemberListRequest{})).JSON200.Members
	seen["members"] = []*string{(*members)[0].Name}
	check(json.NewEncoder(os.Stdout).Encode(seen))
}
