//! Reads the schema's text format (described in the parent module).

use kelson_wire::kube::GroupVersion;
use rustc_hash::FxHashMap;
use serde_json::Value;

use super::{Field, ListKind, Package, Patch, Schema, Shape, Type};
use crate::versions::{RELEASES, VersionSet};

/// Parses the files in order; a name may refer to a structure of a later file.
pub(super) fn parse(files: &[&'static str]) -> Result<Schema, String> {
    let mut packages = Vec::new();
    let mut types: Vec<Type> = Vec::new();
    let mut names = FxHashMap::default();
    let mut kinds = FxHashMap::default();
    // Names first, so that shapes can be resolved in one go after.
    for text in files {
        for line in text.lines() {
            let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
            match word {
                "package" => packages.push(package(rest).ok_or_else(|| format!("bad package line {line:?}"))?),
                "kind" | "type" => {
                    let package: &Package = packages.last().ok_or("a type before the package line")?;
                    let ty = head(word == "kind", rest, types.len(), packages.len() - 1);
                    if names.insert((package.alias, ty.name), types.len()).is_some() {
                        return Err(format!("{}/{} is there twice", package.alias, ty.name));
                    }
                    if ty.is_kind {
                        kinds.insert((package.group, package.version, ty.name), types.len());
                    }
                    types.push(ty);
                }
                _ => {}
            }
        }
    }
    let mut at = None;
    let mut marked = Vec::new();
    let mut kept = Vec::new();
    for line in files.iter().flat_map(|text| text.lines()) {
        match line.strip_prefix("  ") {
            Some(line) => {
                let ty: &mut Type =
                    at.and_then(|at: usize| types.get_mut(at)).ok_or("a field before the first type")?;
                let alias = packages[ty.package].alias;
                let (line, versions) = VersionSet::of_line(line);
                let field = field(line, alias, &names, ty, &mut kept)
                    .ok_or_else(|| format!("{}: bad field line {line:?}", ty.name))?;
                if versions != VersionSet::ALL {
                    marked.push((ty.index, field.name, versions));
                }
                ty.fields.push(field);
            }
            None if line.starts_with("kind ") || line.starts_with("type ") => at = Some(at.map_or(0, |at| at + 1)),
            None => {}
        }
    }
    for ty in &mut types {
        if ty.fields.len() > u64::BITS as usize {
            return Err(format!("{} has too many fields", ty.name));
        }
        ty.fields.sort_by_key(|field| field.name);
        ty.fields.shrink_to_fit();
        ty.fills = (0..ty.fields.len()).filter(|at| is_filled(&ty.fields[*at])).collect();
        ty.fingerprints = ty.fields.iter().map(|field| super::fingerprint(field.name)).collect();
    }
    for (index, name, versions) in marked {
        let ty = &mut types[index];
        let position = ty.position(name).unwrap_or_default();
        for (absent, (minor, _)) in ty.absent.get_or_insert_default().iter_mut().zip(RELEASES) {
            *absent |= u64::from(!versions.contains(*minor)) << position;
        }
    }
    Ok(Schema { packages, types, kinds, kept })
}

/// Whether Go writes the field if it is not set: a structure by value, or a scalar without `omitempty`.
fn is_filled(field: &Field) -> bool {
    !field.optional
        && field.default.is_none()
        && match field.shape {
            Shape::Struct(_) | Shape::Quantity => true,
            Shape::String(_) | Shape::Bool | Shape::Int32 | Shape::Int64 | Shape::Float64 => field.keep,
            _ => false,
        }
}

fn package(rest: &'static str) -> Option<Package> {
    let mut words = rest.split(' ');
    let alias = words.next()?;
    let prefix = words.next()?;
    let group_version = words.next()?;
    let GroupVersion { group, version } = GroupVersion::parse(group_version);
    Some(Package { alias, prefix, group, version })
}

fn head(is_kind: bool, rest: &'static str, index: usize, package: usize) -> Type {
    let (head, description) = rest.split_once(" : ").unwrap_or((rest, ""));
    let (name, flags) = head.split_once(' ').unwrap_or((head, ""));
    Type {
        name,
        index,
        package,
        is_kind,
        description,
        atomic: flags.contains("map=atomic"),
        fields: Vec::new(),
        fills: Vec::new(),
        fingerprints: Vec::new(),
        absent: None,
        required: Vec::new(),
    }
}

type Names = FxHashMap<(&'static str, &'static str), usize>;

/// Whether decoding follows `keep=RANGES` for the field. For the other shapes it reads only `Field::keep`.
fn may_differ_in_keep(field: &Field) -> bool {
    field.optional || field.shape == Shape::Any || (matches!(field.shape, Shape::List(_)) && !field.keep)
}

fn field(
    line: &'static str,
    alias: &'static str,
    names: &Names,
    owner: &mut Type,
    kept: &mut Vec<(&'static str, VersionSet)>,
) -> Option<Field> {
    let (line, default) = match line.split_once(" default=") {
        Some((line, json)) => (line, Some(serde_json::from_str::<Value>(json).ok()?)),
        None => (line, None),
    };
    let mut words = line.split(' ');
    let name = words.next()?;
    let (name, required) = name.strip_suffix('!').map_or((name, false), |name| (name, true));
    let shape_text = words.next()?;
    let (shape_text, optional) = shape_text.strip_prefix('*').map_or((shape_text, false), |text| (text, true));
    let shape = shape(shape_text, alias, names)?;
    let mut field = Field {
        name,
        shape,
        required,
        optional,
        keep: false,
        patch: Patch::default(),
        list: ListKind::Unset,
        atomic: false,
        default,
    };
    for word in words {
        match word.split_once('=') {
            None if word == "keep" => field.keep = true,
            None if word == "omitzero" => field.optional = true,
            Some(("patch", text)) => {
                let (strategies, key) = text.split_once(':').map_or((text, None), |(text, key)| (text, Some(key)));
                field.patch.key = key;
                for strategy in strategies.split(',') {
                    match strategy {
                        "merge" => field.patch.merge = true,
                        "retainKeys" => field.patch.retain_keys = true,
                        "replace" => field.patch.replace = true,
                        _ => return None,
                    }
                }
            }
            Some(("list", "atomic")) => field.list = ListKind::Atomic,
            Some(("list", "set")) => field.list = ListKind::Set,
            Some(("list", text)) => field.list = ListKind::Map(text.strip_prefix("map:")?.split(',').collect()),
            Some(("required", ranges)) => owner.required.push((name, VersionSet::parse(ranges)?)),
            Some(("keep", ranges)) if may_differ_in_keep(&field) => kept.push((name, VersionSet::parse(ranges)?)),
            Some(("map", "atomic")) => field.atomic = true,
            _ => return None,
        }
    }
    Some(field)
}

fn shape(text: &'static str, alias: &'static str, names: &Names) -> Option<Shape> {
    if let Some(item) = text.strip_prefix("[]") {
        return Some(Shape::List(Box::new(shape(item, alias, names)?)));
    }
    if let Some(item) = text.strip_prefix("{}") {
        return Some(Shape::Map(Box::new(shape(item, alias, names)?)));
    }
    if let Some(name) = text.strip_prefix("string(").and_then(|text| text.strip_suffix(')')) {
        return Some(Shape::String(name));
    }
    Some(match text {
        "string" => Shape::String("string"),
        "bool" => Shape::Bool,
        "int32" => Shape::Int32,
        "int64" => Shape::Int64,
        "float64" => Shape::Float64,
        "bytes" => Shape::Bytes,
        "time" => Shape::Time,
        "microtime" => Shape::MicroTime,
        "quantity" => Shape::Quantity,
        "int-or-string" => Shape::IntOrString,
        "any" => Shape::Any,
        name => Shape::Struct(*names.get(&name.split_once('/').unwrap_or((alias, name)))?),
    })
}
