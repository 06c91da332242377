package framework

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"
	"k8s.io/kubernetes/pkg/apis/authorization"
	authorizationconversion "k8s.io/kubernetes/pkg/apis/authorization/v1"
	"k8s.io/kubernetes/pkg/controlplane"
	authorizationutil "k8s.io/kubernetes/pkg/registry/authorization/util"
)

// builtIn stands for the authorizers of the server, which it asks after the webhook.
type builtIn struct{ authorizer.AuthorizerFunc }

func noOpinion(context.Context, authorizer.Attributes) (authorizer.Decision, string, error) {
	return authorizer.DecisionNoOpinion, "", nil
}

// StartWithWebhooks is StartTestServer for a test that sets an authenticator or authorizer as Go code. The test serves
// these as webhooks, whose answers the server does not cache.
func StartWithWebhooks(
	ctx context.Context, t testing.TB, setup TestServerSetup,
) (kubernetes.Interface, *rest.Config, TearDownFunc) {
	generic := &server.Config{LoopbackClientConfig: &rest.Config{BearerToken: "loopback"}}
	generic.Authorization.Authorizer = builtIn{noOpinion}
	modifyOptions := setup.ModifyServerRunOptions
	setup.ModifyServerRunOptions = func(opts *options.ServerRunOptions) {
		if modifyOptions != nil {
			modifyOptions(opts)
		}
		if setup.ModifyServerConfig != nil {
			config := &controlplane.Config{}
			config.ControlPlane.Generic = generic
			setup.ModifyServerConfig(config)
		}
		if generic.Authentication.Authenticator != nil {
			addTokenWebhook(t, opts, generic.Authentication.Authenticator)
		}
		if _, isUnchanged := generic.Authorization.Authorizer.(builtIn); !isUnchanged {
			addAuthorizationWebhook(t, opts, generic.Authorization.Authorizer)
		}
	}
	client, config, tearDown := StartTestServer(ctx, t, setup)
	if generic.LoopbackClientConfig.BearerToken != "" {
		return client, config, tearDown
	}
	// The test wants its authenticator to name the user of this client too.
	config = rest.AnonymousClientConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return newTokens{next} })
	return kubernetes.NewForConfigOrDie(config), config, tearDown
}

// newTokens gives each request a token of its own, because no flag turns off kube-apiserver's cache of tokens.
type newTokens struct{ next http.RoundTripper }

func (n newTokens) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.Header.Set("Authorization", "Bearer "+rand.Text())
	return n.next.RoundTrip(request)
}

func addTokenWebhook(t testing.TB, opts *options.ServerRunOptions, users authenticator.Request) {
	webhook := opts.Authentication.WebHook
	webhook.Version, webhook.CacheTTL = "v1", 0
	webhook.ConfigFile = serveReviews(t, func(ctx context.Context, review *authenticationv1.TokenReview) {
		request := &http.Request{Header: http.Header{"Authorization": {"Bearer " + review.Spec.Token}}}
		response, isKnown, err := users.AuthenticateRequest(request.WithContext(ctx))
		if err != nil {
			review.Status.Error = err.Error()
		} else if isKnown {
			user := response.User
			extra := map[string]authenticationv1.ExtraValue{}
			for key, values := range user.GetExtra() {
				extra[key] = values
			}
			review.Status.Authenticated = true
			review.Status.User = authenticationv1.UserInfo{
				Username: user.GetName(), UID: user.GetUID(), Groups: user.GetGroups(), Extra: extra,
			}
		}
	})
}

func addAuthorizationWebhook(t testing.TB, opts *options.ServerRunOptions, rights authorizer.Authorizer) {
	chain := opts.Authorization
	chain.Modes = append([]string{"Webhook"}, chain.Modes...)
	chain.WebhookVersion, chain.WebhookCacheAuthorizedTTL, chain.WebhookCacheUnauthorizedTTL = "v1", 0, 0
	chain.WebhookConfigFile = serveReviews(t, func(ctx context.Context, review *authorizationv1.SubjectAccessReview) {
		var spec authorization.SubjectAccessReviewSpec
		convert := authorizationconversion.Convert_v1_SubjectAccessReviewSpec_To_authorization_SubjectAccessReviewSpec
		if err := convert(&review.Spec, &spec, nil); err != nil {
			t.Error(err)
		}
		// An API server takes no error from the answer of a webhook.
		decision, reason, _ := rights.Authorize(ctx, authorizationutil.AuthorizationAttributesFrom(spec))
		review.Status = authorizationv1.SubjectAccessReviewStatus{
			Allowed: decision == authorizer.DecisionAllow, Denied: decision == authorizer.DecisionDeny, Reason: reason,
		}
	})
}

// serveReviews starts a webhook that ends with the test, and returns its kubeconfig.
func serveReviews[Review any](t testing.TB, answer func(context.Context, *Review)) string {
	webhook := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		var review Review
		if err := json.NewDecoder(request.Body).Decode(&review); err != nil {
			http.Error(response, err.Error(), http.StatusBadRequest)
			return
		}
		answer(request.Context(), &review)
		response.Header().Set("Content-Type", "application/json")
		json.NewEncoder(response).Encode(&review)
	}))
	t.Cleanup(webhook.Close)
	kubeconfig := clientcmdapi.NewConfig()
	kubeconfig.CurrentContext = "test"
	kubeconfig.Contexts["test"] = &clientcmdapi.Context{Cluster: "test", AuthInfo: "test"}
	kubeconfig.AuthInfos["test"] = &clientcmdapi.AuthInfo{}
	kubeconfig.Clusters["test"] = &clientcmdapi.Cluster{Server: webhook.URL}
	file := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*kubeconfig, file); err != nil {
		t.Fatal(err)
	}
	return file
}

// AuthorizerOf returns the authorizers of a server, for requests for resources.
func AuthorizerOf(client kubernetes.Interface) authorizer.AuthorizerFunc {
	return func(ctx context.Context, asked authorizer.Attributes) (authorizer.Decision, string, error) {
		review := &authorizationv1.SubjectAccessReview{}
		review.Spec.User = asked.GetUser().GetName()
		review.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{
			Verb: asked.GetVerb(), Group: asked.GetAPIGroup(), Resource: asked.GetResource(), Namespace: asked.GetNamespace(),
		}
		review, err := client.AuthorizationV1().SubjectAccessReviews().Create(ctx, review, metav1.CreateOptions{})
		if err != nil || !review.Status.Allowed {
			return authorizer.DecisionNoOpinion, "", err
		}
		return authorizer.DecisionAllow, review.Status.Reason, nil
	}
}
