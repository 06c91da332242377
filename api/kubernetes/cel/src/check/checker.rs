//! Gives each node of a tree its type, and each call the overloads that fit.

use super::inference::{Inference, more_general};
use crate::library;
use crate::syntax::{ACCUMULATOR, Call, Comprehension, Entry, Expr, ExprKind, Issue, Literal};
use crate::types::{CIDR, IP, Type};

/// The type of each variable. A name can have dots. A name with a [`Type::TypeOf`] is that of a structure which
/// expressions may construct.
pub type Declarations<'d> = dyn Fn(&str) -> Option<Type> + Sync + 'd;

struct Checker<'c> {
    declarations: &'c Declarations<'c>,
    has_patches: bool,
    /// The minor version of Kubernetes.
    minor: u32,
    /// The variables of the comprehensions around the node.
    locals: Vec<(String, Type)>,
    inference: Inference,
    issues: Vec<Issue>,
}

pub fn check(tree: &mut Expr, declarations: &Declarations<'_>, has_patches: bool, minor: u32) -> Vec<Issue> {
    let inference = Inference::default();
    let mut checker = Checker { declarations, has_patches, minor, locals: Vec::new(), inference, issues: Vec::new() };
    checker.check(tree);
    let mut waiting = vec![tree];
    while let Some(expr) = waiting.pop() {
        expr.ty = checker.inference.finish(&expr.ty);
        waiting.extend(expr.children_mut());
    }
    checker.issues
}

/// The type that a name of the language stands for.
fn named_type(name: &str) -> Option<Type> {
    let any = || std::sync::Arc::new(Type::Dyn);
    Some(match name {
        "list" => Type::List(any()),
        "map" => Type::Map(any(), any()),
        "optional_type" => Type::Optional(any()),
        "type" => Type::TypeOf(any()),
        IP | CIDR => Type::Named(name.into()),
        _ => {
            let numbers = [Type::Int, Type::Uint, Type::Double];
            let others = [Type::Null, Type::Bool, Type::String, Type::Bytes, Type::Duration, Type::Timestamp];
            numbers.into_iter().chain(others).find(|ty| ty.name() == name)?
        }
    })
}

impl Checker<'_> {
    fn mistake(&mut self, offset: usize, message: String) -> Type {
        self.issues.push(Issue::at(offset, message));
        Type::Unknown
    }

    fn undeclared(&mut self, offset: usize, name: &str) -> Type {
        self.mistake(offset, format!("undeclared reference to '{name}' (in container '')"))
    }

    fn mismatch(&mut self, offset: usize, wanted: &Type, found: &Type) -> Type {
        self.mistake(offset, format!("expected type '{}' but found '{}'", wanted.short(), found.short()))
    }

    /// What a name stands for, and its type.
    fn look_up(&self, name: String) -> Option<(ExprKind, Type)> {
        if let Some((_, ty)) = self.locals.iter().rev().find(|(local, _)| *local == name) {
            return Some((ExprKind::Name(name), ty.clone()));
        }
        match named_type(&name).map(|ty| Type::TypeOf(ty.into())).or_else(|| (self.declarations)(&name))? {
            ty @ Type::TypeOf(_) => Some((ExprKind::TypeName(name), ty)),
            ty => Some((ExprKind::Name(name), ty)),
        }
    }

    fn check(&mut self, expr: &mut Expr) -> Type {
        let offset = expr.offset;
        if let Some(found) = expr.qualified_name().and_then(|name| self.look_up(name)) {
            (expr.kind, expr.ty) = found;
            return expr.ty.clone();
        }
        expr.ty = match &mut expr.kind {
            ExprKind::Literal(Literal::Null) => Type::Null,
            ExprKind::Literal(Literal::Bool(_)) => Type::Bool,
            ExprKind::Literal(Literal::Int(_)) => Type::Int,
            ExprKind::Literal(Literal::Uint(_)) => Type::Uint,
            ExprKind::Literal(Literal::Double(_)) => Type::Double,
            ExprKind::Literal(Literal::String(_)) => Type::String,
            ExprKind::Literal(Literal::Bytes(_)) => Type::Bytes,
            ExprKind::Name(name) | ExprKind::TypeName(name) => self.undeclared(offset, name),
            ExprKind::Select(operand, field) => self.select(operand, field, false, offset),
            ExprKind::Has(operand, field) => {
                self.select(operand, field, false, offset);
                Type::Bool
            }
            ExprKind::Call(call) => self.call(call, offset),
            ExprKind::List(entries) => self.entries(entries).1.unwrap_or_else(|| self.variable()).list(),
            ExprKind::Map(entries) => {
                let (key, value) = self.entries(entries);
                let [key, value] = [key, value].map(|ty| ty.unwrap_or_else(|| self.variable()));
                Type::Map(key.into(), value.into())
            }
            ExprKind::Structure(name, fields) => self.structure(name, fields, offset),
            ExprKind::Comprehension(comprehension) => self.comprehension(comprehension),
            ExprKind::Bind(name, value, body) => {
                let value = self.check(value);
                self.locals.push((name.clone(), self.inference.resolve(&value)));
                let ty = self.check(body);
                self.locals.pop();
                self.inference.resolve(&ty)
            }
        };
        expr.ty.clone()
    }

    fn variable(&mut self) -> Type {
        Type::Variable(self.inference.reserve(1))
    }

    fn select(&mut self, operand: &mut Expr, field: &str, is_optional: bool, offset: usize) -> Type {
        let operand = self.check(operand);
        let (operand, is_optional) = match self.inference.resolve(&operand) {
            Type::Optional(inner) => (Type::clone(&inner), true),
            operand => (operand, is_optional),
        };
        let ty = match &operand {
            Type::Map(_, value) => Type::clone(value),
            Type::Structure(_) => self.field(&operand, field, offset),
            Type::Named(name) if !matches!(name.as_str(), IP | CIDR) => self.field(&operand, field, offset),
            _ => {
                if !(operand.is_open() || matches!(operand, Type::Variable(_))) {
                    self.mistake(offset, format!("type '{}' does not support field selection", operand.short()));
                }
                self.inference.fits(&Type::Dyn, &operand);
                Type::Dyn
            }
        };
        if is_optional { ty.optional() } else { ty }
    }

    fn field(&mut self, owner: &Type, field: &str, offset: usize) -> Type {
        let Type::Structure(structure) = owner else {
            return self.mistake(offset, format!("unexpected failed resolution of '{}'", owner.name()));
        };
        structure.field(field).unwrap_or_else(|| self.mistake(offset, format!("undefined field '{field}'")))
    }

    fn function(&self, name: &str) -> Option<&'static library::Declared> {
        let is_in_dialect = self.has_patches || name != "jsonpatch.escapeKey";
        library::find(name).filter(|_| is_in_dialect && self.minor >= library::allowed_since(name))
    }

    fn call(&mut self, call: &mut Call, offset: usize) -> Type {
        if let ("_?._", [operand, Expr { kind: ExprKind::Literal(Literal::String(field)), .. }]) =
            (call.function.as_str(), call.arguments.as_mut_slice())
        {
            return self.select(operand, field, true, offset);
        }
        // `sets.contains(a, b)` is parsed as a member call.
        let prefix = call.arguments.first().filter(|_| call.is_member).and_then(Expr::qualified_name);
        if let Some(name) =
            prefix.map(|prefix| prefix + "." + &call.function).filter(|name| self.function(name).is_some())
        {
            call.arguments.remove(0);
            (call.function, call.is_member) = (name, false);
        }
        let (target, others) = call.arguments.split_at_mut(usize::from(call.is_member));
        for argument in others.iter_mut().chain(target) {
            self.check(argument);
        }
        let Some(function) = self.function(&call.function) else { return self.undeclared(offset, &call.function) };
        if matches!(call.function.as_str(), "_&&_" | "_||_") {
            let mut ty = Type::Bool;
            for argument in &call.arguments {
                if !self.inference.fits(&argument.ty, &Type::Bool) {
                    ty = self.mismatch(argument.offset, &Type::Bool, &argument.ty);
                }
            }
            return ty;
        }
        self.overloads(function, call).unwrap_or_else(|| {
            let types: Vec<String> = call.arguments.iter().map(|it| self.inference.finish(&it.ty).short()).collect();
            let (target, others) = types.split_at(usize::from(call.is_member));
            let signature =
                format!("{}{}({})", target.concat(), if call.is_member { "." } else { "" }, others.join(", "));
            self.mistake(offset, format!("found no matching overload for '{}' applied to '{signature}'", call.function))
        })
    }

    /// Notes the overloads that fit a call, and returns the type of its result if there is one.
    fn overloads(&mut self, function: &library::Declared, call: &mut Call) -> Option<Type> {
        fn renumber(ty: &Type, first: usize) -> Type {
            match ty {
                Type::Variable(number) => Type::Variable(first + number),
                _ => ty.map_parameters(|parameter| renumber(parameter, first)),
            }
        }

        let mut result: Option<Type> = None;
        for (index, overload) in function.overloads.iter().enumerate() {
            if overload.is_member != call.is_member || overload.parameters.len() != call.arguments.len() {
                continue;
            }
            let first = self.inference.reserve(overload.variables);
            let parameters: Vec<Type> = overload.parameters.iter().map(|ty| renumber(ty, first)).collect();
            if self.inference.fit_all(call.arguments.iter().map(|argument| &argument.ty).zip(&parameters)) {
                call.overloads.push(index);
                let ty = self.inference.resolve(&renumber(&overload.result, first));
                result = Some(if result.is_none_or(|other| other.is(&ty)) { ty } else { Type::Dyn });
            }
        }
        result
    }

    /// The type that an entry adds to its list, map or structure.
    fn entry(&mut self, entry: &mut Entry) -> Type {
        match self.check(&mut entry.value) {
            Type::Optional(inner) if entry.is_optional => Type::clone(&inner),
            ty => {
                if entry.is_optional && !matches!(ty, Type::Dyn | Type::Any) {
                    self.mismatch(entry.value.offset, &ty.clone().optional(), &ty);
                }
                ty
            }
        }
    }

    /// The common type of the keys, and that of the values.
    fn entries(&mut self, entries: &mut [Entry]) -> (Option<Type>, Option<Type>) {
        let mut keys = None;
        let mut values = None;
        for entry in entries {
            if let Some(key) = entry.key.as_mut().map(|key| self.check(key)) {
                keys = Some(self.join(keys, key));
            }
            let value = self.entry(entry);
            values = Some(self.join(values, value));
        }
        (keys, values)
    }

    fn join(&mut self, so_far: Option<Type>, next: Type) -> Type {
        match so_far {
            None => next,
            Some(so_far) if self.inference.fits(&so_far, &next) => more_general(&so_far, &next),
            Some(_) => Type::Dyn,
        }
    }

    fn structure(&mut self, name: &str, fields: &mut [Entry], offset: usize) -> Type {
        let ty = match self.look_up(name.into()) {
            Some((_, Type::TypeOf(ty))) if matches!(*ty, Type::Structure(_)) => Type::clone(&ty),
            Some((_, Type::TypeOf(ty))) => self.mistake(offset, format!("'{}' is not a message type", ty.name())),
            Some((_, ty)) => self.mistake(offset, format!("'{}' is not a type", ty.name())),
            None => self.undeclared(offset, name),
        };
        let reported = self.issues.len();
        for field in fields {
            let found = self.entry(field);
            let Some(Expr { kind: ExprKind::Literal(Literal::String(name)), offset, .. }) = &field.key else {
                continue;
            };
            let wanted = self.field(&ty, name, *offset);
            if !self.inference.fits(&wanted, &found) {
                let wanted = wanted.short();
                let found = found.short();
                let message = format!("expected type of field '{name}' is '{wanted}' but provided type is '{found}'");
                self.mistake(*offset, message);
            }
        }
        if matches!(ty, Type::Unknown) {
            self.issues.truncate(reported);
        }
        ty
    }

    fn comprehension(&mut self, it: &mut Comprehension) -> Type {
        let range = self.check(&mut it.range);
        let accumulated = self.check(&mut it.initial);
        let types = match self.inference.resolve(&range) {
            Type::List(element) if it.variables.len() == 1 => [Type::clone(&element), Type::Dyn],
            Type::List(element) => [Type::Int, Type::clone(&element)],
            Type::Map(key, value) => [Type::clone(&key), Type::clone(&value)],
            range if range.is_open() || matches!(range, Type::Variable(_)) => {
                self.inference.fits(&Type::Dyn, &range);
                [Type::Dyn, Type::Dyn]
            }
            range => {
                let problem = "cannot be range of a comprehension (must be list, map, or dynamic)";
                self.mistake(it.range.offset, format!("expression of type '{}' {problem}", range.short()));
                [Type::Unknown, Type::Unknown]
            }
        };
        let outer = self.locals.len();
        self.locals.push((ACCUMULATOR.into(), accumulated.clone()));
        self.locals.extend(it.variables.iter().cloned().zip(types));
        self.check(&mut it.condition);
        let step = self.check(&mut it.step);
        if !self.inference.fits(&accumulated, &step) {
            self.mismatch(it.step.offset, &accumulated, &step);
        }
        let result = self.check(&mut it.result);
        self.locals.truncate(outer);
        self.inference.resolve(&result)
    }
}
