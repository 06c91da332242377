//! The file of `--authentication-config`, and the flags `--oidc-*`, which stand for one of its issuers.

use std::collections::{BTreeMap, BTreeSet};

use kelson_common::tls::Verifier;
use kelson_schema::validate::{Errors, Path};
use serde::Deserialize;
use serde_json::json;

use crate::config_file;
use crate::egress::Network;

/// One OpenID provider whose ID tokens are accepted (`--oidc-*`).
#[derive(Clone, Debug, Default)]
pub struct OidcConfig {
    pub issuer_url: String,
    /// The audience of the tokens.
    pub client_id: String,
    /// PEM. Empty: the CAs of the operating system.
    pub certificate_authority: String,
    /// Empty: `sub`.
    pub username_claim: String,
    /// Empty: the issuer and `#`, except for the claim `email`. `-`: none.
    pub username_prefix: String,
    /// Empty: users have no groups.
    pub groups_claim: String,
    pub groups_prefix: String,
    /// Claims that must have these values.
    pub required_claims: BTreeMap<String, String>,
    /// Empty: `RS256`.
    pub signing_algorithms: Vec<String>,
}

/// Whether requests without credentials are served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AnonymousAccess {
    pub enabled: bool,
    conditions: Vec<AnonymousCondition>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AnonymousCondition {
    path: String,
}

impl AnonymousAccess {
    /// For all paths or for none.
    pub fn everywhere(enabled: bool) -> AnonymousAccess {
        AnonymousAccess { enabled, conditions: Vec::new() }
    }

    pub fn allows(&self, path: &str) -> bool {
        self.enabled && (self.conditions.is_empty() || self.conditions.iter().any(|condition| condition.path == path))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AuthenticationFile {
    pub jwt: Vec<JwtSpec>,
    pub anonymous: Option<AnonymousAccess>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct JwtSpec {
    pub issuer: IssuerSpec,
    pub claim_validation_rules: Vec<ClaimRule>,
    pub claim_mappings: ClaimMappings,
    pub user_validation_rules: Vec<UserRule>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct IssuerSpec {
    pub url: String,
    #[serde(rename = "discoveryURL")]
    pub discovery_url: String,
    pub certificate_authority: String,
    pub audiences: Vec<String>,
    audience_match_policy: String,
    egress_selector_type: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ClaimRule {
    pub claim: String,
    pub required_value: String,
    pub expression: String,
    pub message: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClaimMappings {
    pub username: ClaimSource,
    pub groups: ClaimSource,
    pub uid: ClaimSource,
    pub extra: Vec<ExtraMapping>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClaimSource {
    pub claim: String,
    pub prefix: Option<String>,
    pub expression: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ExtraMapping {
    pub key: String,
    pub value_expression: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct UserRule {
    pub expression: String,
    pub message: String,
}

impl AuthenticationFile {
    pub fn parse(text: &str) -> Result<AuthenticationFile, String> {
        config_file::decode(text, "AuthenticationConfiguration", &config_file::ACCESS_VERSIONS)
    }

    pub fn of_flags(config: &OidcConfig) -> AuthenticationFile {
        let claim = if config.username_claim.is_empty() { "sub" } else { &config.username_claim };
        let prefix = match config.username_prefix.as_str() {
            "" if claim != "email" => format!("{}#", config.issuer_url),
            "-" => String::new(),
            prefix => prefix.into(),
        };
        let source =
            |claim: &str, prefix| ClaimSource { claim: claim.into(), prefix: Some(prefix), ..Default::default() };
        let required = config.required_claims.clone().into_iter();
        let required =
            required.map(|(claim, required_value)| ClaimRule { claim, required_value, ..Default::default() });
        let spec = JwtSpec {
            issuer: IssuerSpec {
                url: config.issuer_url.clone(),
                audiences: vec![config.client_id.clone()],
                certificate_authority: config.certificate_authority.clone(),
                ..IssuerSpec::default()
            },
            claim_validation_rules: required.collect(),
            claim_mappings: ClaimMappings {
                username: source(claim, prefix),
                groups: source(&config.groups_claim, config.groups_prefix.clone()),
                ..ClaimMappings::default()
            },
            user_validation_rules: Vec::new(),
        };
        AuthenticationFile { jwt: vec![spec], anonymous: None }
    }

    /// Checks all but the rules and mappings. `reserved`: the issuers of service account tokens.
    pub fn check(&self, reserved: &[String], errors: &mut Errors) {
        let root = Path::ROOT.field("jwt");
        let mut urls = BTreeSet::new();
        let mut discovery_urls = BTreeSet::new();
        for (at, JwtSpec { issuer, .. }) in self.jwt.iter().enumerate() {
            let path = root.index(at);
            let path = path.field("issuer");
            issuer.check(&path, errors);
            if reserved.contains(&issuer.url) {
                let why = format!("URL must not overlap with disallowed issuers: [{}]", reserved.join(" "));
                errors.invalid(&path.field("url"), issuer.url.as_str(), why);
            }
            if !urls.insert(&issuer.url) {
                errors.duplicate(&path.field("url"), issuer.url.as_str());
            }
            if !issuer.discovery_url.is_empty() && !discovery_urls.insert(&issuer.discovery_url) {
                errors.duplicate(&path.field("discoveryURL"), issuer.discovery_url.as_str());
            }
        }
        if let Some(AnonymousAccess { enabled: false, conditions }) = &self.anonymous
            && !conditions.is_empty()
        {
            let paths: Vec<_> = conditions.iter().map(|condition| json!({"Path": condition.path})).collect();
            let why = "enabled should be set to true when conditions are defined";
            errors.invalid(&Path::ROOT.field("anonymous.conditions"), paths, why);
        }
    }
}

impl IssuerSpec {
    pub fn network(&self) -> Option<Network> {
        Network::parse(&self.egress_selector_type)
    }

    fn check(&self, path: &Path<'_>, errors: &mut Errors) {
        match self.url.as_str() {
            "" => errors.required(&path.field("url"), ""),
            url => check_url(url, &path.field("url"), errors),
        }
        if !self.discovery_url.is_empty() {
            let url = self.discovery_url.as_str();
            let path = path.field("discoveryURL");
            if url.trim_end_matches('/') == self.url.trim_end_matches('/') {
                errors.invalid(&path, url, "discoveryURL must be different from URL");
            }
            check_url(url, &path, errors);
        }
        let audiences = path.field("audiences");
        for (at, audience) in self.audiences.iter().enumerate() {
            if audience.is_empty() {
                errors.required(&audiences.index(at), "");
            } else if self.audiences[..at].contains(audience) {
                errors.duplicate(&audiences.index(at), audience.as_str());
            }
        }
        let policy = self.audience_match_policy.as_str();
        let field = path.field("audienceMatchPolicy");
        match (self.audiences.len(), policy) {
            (0, _) => errors.required(&audiences, format!("at least one {audiences} is required")),
            (_, "MatchAny") | (1, "") => {}
            (1, _) => {
                errors.invalid(&field, policy, "audienceMatchPolicy must be empty or MatchAny for single audience")
            }
            _ => errors.invalid(&field, policy, "audienceMatchPolicy must be MatchAny for multiple audiences"),
        }
        let authority = self.certificate_authority.as_bytes();
        if !authority.is_empty() && Verifier::new("certificateAuthority", authority).is_err() {
            let why = "data does not contain any valid RSA or ECDSA certificates";
            errors.invalid(&path.field("certificateAuthority"), "<omitted>", why);
        }
        if !self.egress_selector_type.is_empty() && self.network().is_none() {
            let why = "egress selector must be either controlplane or cluster";
            errors.invalid(&path.field("egressSelectorType"), self.egress_selector_type.as_str(), why);
        }
    }
}

fn check_url(url: &str, path: &Path<'_>, errors: &mut Errors) {
    let uri = match url.parse::<http::Uri>() {
        Ok(uri) => uri,
        Err(error) => return errors.invalid(path, url, format!("parse {url:?}: {error}")),
    };
    let has_user = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
    for (is_wrong, why) in [
        (uri.scheme_str() != Some("https"), "URL scheme must be https"),
        (has_user, "URL must not contain a username or password"),
        (uri.query().is_some_and(|query| !query.is_empty()), "URL must not contain a query"),
        (url.split_once('#').is_some_and(|(_, fragment)| !fragment.is_empty()), "URL must not contain a fragment"),
    ] {
        if is_wrong {
            errors.invalid(path, url, why);
        }
    }
}
