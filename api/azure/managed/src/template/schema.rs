//! The maps of a template and their keys, which have any letter case. A key that is absent reads as null; code for
//! which the two differ uses `property`.

use serde_json::Value;

use super::fault::field;

type Member<'n> = &'n Value;

kelson_compose::sections! {
    Member, field;

    Source { parameters, variables, functions, resources, outputs }
    Variables { copy }
    CopyLoop { name, count, input }
    Namespace { namespace, members }
    Function { parameters, output: Declaration }

    /// A resource of a template, or the request for a deployment.
    Definition {
        kind = "type", name, api_version = "apiVersion", location, tags, existing, depends_on = "dependsOn", resources,
        properties: DeploymentSettings,
    }
    DeploymentSettings {
        mode, template, parameters, evaluation = "expressionEvaluationOptions",
        what_if_settings = "whatIfSettings": WhatIfSettings,
    }
    WhatIfSettings { result_format = "resultFormat" }

    /// A parameter, an output or a type.
    Declaration {
        name, value, kind = "type", reference = "$ref", nullable, allowed_values = "allowedValues",
        prefix_items = "prefixItems", items, properties, additional_properties = "additionalProperties",
        discriminator: Discriminator,
    }
    Discriminator { property_name = "propertyName", mapping }
}
