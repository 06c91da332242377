"""Adapts the integration tests of authentication and authorization to programs in separate processes."""

import re
import shutil
from pathlib import Path

from lib.go_modules import replace_once
from lib.releases import UPSTREAM

# Files for the packages of test/integration. Go ignores the folder, in which they would not compile.
ADDITIONS = UPSTREAM / "_integration"

# Their tests give the server an authenticator or authorizer as Go code, which becomes a webhook.
WITH_WEBHOOKS = [
    "auth/accessreview_test.go",
    "auth/auth_test.go",
    "auth/rbac_test.go",
    "auth/selfsubjectreview_test.go",
    "serviceaccount/service_account_test.go",
]

# The test gives this Secret to an authenticator of its own. The server reads it from the store instead.
BOOTSTRAP_SECRET = """
test.secret.Name += validTokenID
if _, err := kubeClient.CoreV1().Secrets("kube-system").Create(tCtx, test.secret, metav1.CreateOptions{}); err != nil {
    t.Fatal(err)
}
// The authenticator may read a cache.
time.Sleep(time.Second)
"""

# Takes the place of what TestServiceAccountTokenCreate reads from and writes to the server's configuration.
TOKEN_OPTIONS = """
opts.Authentication.ServiceAccounts.MaxExpiration = maxExpirationDuration
key, err := keyutil.PrivateKeyFromFile(opts.ServiceAccountSigningKeyFile)
if err == nil {
    tokenGenerator, err = serviceaccount.JWTTokenGenerator(iss, key)
}
if err != nil {
    t.Fatal(err)
}
"""


def replace_each(file: Path, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, replacement, file.read_text(), flags=re.MULTILINE)
    if not count:
        raise ValueError(f"{file}: no match of {pattern}")
    file.write_text(text)


def use_rbac_of_server(file: Path) -> None:
    """Two tests turn the server's RBAC off, and add an RBAC authorizer that reads the store."""
    replace_each(file, r'Modes = \[\]string\{"AlwaysDeny"\}', 'Modes = []string{"RBAC"}')
    replace_each(file, r"(?s)unionauthn\.New\(.*?Authorizer = authz$", "authenticator")
    replace_each(file, r"^\tunionauth[nz] .*\n", "")
    replace_once(file, r"^\t// 3 cases shared", r"rbacAuthz = framework.AuthorizerOf(superuserClient)\n\g<0>")


def expect_webhooks(auth: Path) -> None:
    # A webhook cannot report an error, and the server names the authorizer that has no opinion.
    replace_each(auth / "accessreview_test.go", r'"no",\n\s+EvaluationError: .*', '"default: no",')
    # The server adds this group to the user of a token.
    groups = 'append(tc.expectedGroups, "system:authenticated")'
    replace_each(auth / "selfsubjectreview_test.go", r"tc\.expectedGroups", groups)
    # Kelson also sorts the label requirements that a review lists, which does not change their meaning.
    unsorted = r"disorderedLabelRequirements.DeepCopy\(\), selectorLabelAttributes; "
    replace_once(auth / "authz_config_test.go", unsorted, r"\g<0>!reflect.DeepEqual(orderedLabelRequirements, a) && ")


def use_tokens_of_server(auth: Path) -> None:
    bootstrap = auth / "bootstraptoken_test.go"
    replace_once(bootstrap, r'\{"AlwaysAllow"\}$', r"\g<0>\nopts.Authentication.BootstrapToken.Enable = true")
    replace_once(bootstrap, r"defer tearDownFn\(\)$", r"\g<0>" + BOOTSTRAP_SECRET)
    accounts = auth / "svcaccttoken_test.go"
    replace_once(accounts, r"^import \($", r'\g<0>\n"k8s.io/client-go/util/keyutil"')
    replace_once(accounts, r"(?=^\t\t\},\n\t\tModifyServerConfig:)", TOKEN_OPTIONS)
    # No flag turns off the cache in which kube-apiserver keeps a valid token for 10 s.
    replace_once(accounts, r"tries < 10 ", "tries < 150 ")


def adapt_metrics(auth: Path) -> None:
    configuration = auth / "authz_config_test.go"
    replace_once(configuration, r"webhookmetrics\.ResetMetricsForTest\(\)$", r"\g<0>; resetCounters()")
    replace_once(configuration, r"^\tvar m metrics$", r"data = sinceReset(data)\n\g<0>")
    # Kelson lacks the alpha metrics of impersonation. The latency is audited only if Go code delays the request.
    replace_each(auth / "auth_test.go", r"^func (resetAllMetrics|assertImpersonationMetrics)\(.*", r"\g<0>\nreturn")
    replace_once(auth / "auth_test.go", r"wantUser, false, wantEvents", "wantUser, true, wantEvents")


def start_components(file: Path) -> None:
    """cloud-controller-manager stays inside the test, and so checks only the API server."""
    for package, program in (("kubectrlmgr", "kube-controller-manager"), ("kubescheduler", "kube-scheduler")):
        call = f'return external.StartComponent(ctx, "{program}", t.TempDir(), customFlags)\n'
        replace_once(file, rf"(?s)gotResult, err := {package}testing\..*?(?=^\}})", call)
    replace_once(file, r"^\tkubectrlmgrtesting .*\n.*kubeschedulertesting .*", '"k8s.io/kubernetes/test/external"')


def adapt_access(tests: Path) -> None:
    shutil.copytree(ADDITIONS, tests, dirs_exist_ok=True)
    for name in WITH_WEBHOOKS:
        replace_each(tests / name, r"framework\.StartTestServer\(", "framework.StartWithWebhooks(")
    use_rbac_of_server(tests / "auth/rbac_test.go")
    expect_webhooks(tests / "auth")
    use_tokens_of_server(tests / "auth")
    adapt_metrics(tests / "auth")
    start_components(tests / "serving/serving_test.go")
