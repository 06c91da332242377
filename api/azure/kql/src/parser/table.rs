//! Tables: names, unions, and tables written out in the query.

use super::Parser;
use crate::ast::{Expr, Item, Origin, Query};
use crate::error::Result;
use crate::lexer::Token;
use crate::value::{Type, Value};

impl Parser {
    /// A table and its operators.
    pub fn query(&mut self) -> Result<Query> {
        self.nested(|parser| {
            let origin = parser.origin()?;
            let mut operators = Vec::new();
            while parser.accept("|") {
                let place = parser.place();
                operators.push((parser.operator()?, place));
            }
            Ok(Query { origin, operators })
        })
    }

    /// `(query)`, or `materialize(query)`, which means the same: every `let` is computed once.
    pub fn query_in_parentheses(&mut self) -> Result<Query> {
        self.accept("materialize");
        self.expect("(")?;
        let query = self.query()?;
        self.expect(")")?;
        Ok(query)
    }

    fn origin(&mut self) -> Result<Origin> {
        let place = self.place();
        if self.is_sign("(") || self.is_word("materialize") && matches!(self.peek_second(), Token::Sign("(")) {
            return Ok(Origin::Nested(Box::new(self.query_in_parentheses()?)));
        }
        if !self.is_table_word() {
            return Ok(Origin::Name(self.name()?, place));
        }
        match self.name()?.as_str() {
            "union" => Ok(Origin::Union(self.union_tables()?)),
            "print" => self.list(Parser::item).map(Origin::Print),
            "range" => {
                let name = self.name()?;
                let from = self.expression_after("from")?;
                let to = self.expression_after("to")?;
                Ok(Origin::Range { name, from, to, step: self.expression_after("step")? })
            }
            _ => self.datatable(),
        }
    }

    fn is_table_word(&self) -> bool {
        let words = ["union", "print", "range", "datatable"];
        words.iter().any(|word| self.is_word(word))
            && !matches!(self.peek_second(), Token::Sign("|" | ";") | Token::End)
    }

    /// Tables behind `union`; its options only matter for tables that do not exist or for tracing.
    pub fn union_tables(&mut self) -> Result<Vec<Query>> {
        while matches!(self.peek_second(), Token::Sign("=")) {
            let place = self.place();
            let option = self.name()?;
            if !["kind", "isfuzzy"].contains(&option.as_str()) && !option.starts_with("hint") {
                return Err(place.error(format!("union has no option {option} here; there are kind and isfuzzy")));
            }
            self.at += 2;
        }
        self.list(Parser::table_operand)
    }

    /// The name of a table, or a query in parentheses.
    pub fn table_operand(&mut self) -> Result<Query> {
        if self.is_sign("(") {
            return self.query_in_parentheses();
        }
        let place = self.place();
        Ok(Query { origin: Origin::Name(self.name()?, place), operators: Vec::new() })
    }

    fn datatable(&mut self) -> Result<Origin> {
        self.expect("(")?;
        let columns = self.list(|parser| {
            let name = parser.name()?;
            parser.expect(":")?;
            Ok((name, parser.type_name()?))
        })?;
        self.expect(")")?;
        // A single text in brackets looks like a quoted name.
        if let (Token::Quoted(value), 1) = (self.peek(), columns.len()) {
            let values = vec![Value::text(value)];
            self.at += 1;
            return Ok(Origin::DataTable { columns, values });
        }
        self.expect("[")?;
        let mut values = Vec::new();
        while !self.is_sign("]") {
            let place = self.place();
            values.push(match self.expression()? {
                Expr::Literal(value) => value,
                Expr::Negate(inner) => match *inner {
                    Expr::Literal(Value::Long(number)) => Value::Long(-number),
                    Expr::Literal(Value::Real(number)) => Value::Real(-number),
                    _ => return Err(place.error("datatable takes literals only")),
                },
                _ => return Err(place.error("datatable takes literals only")),
            });
            if !self.accept(",") {
                break;
            }
        }
        let place = self.place();
        self.expect("]")?;
        if values.len() % columns.len() != 0 {
            return Err(place.error(format!("{} values do not fill rows of {} columns", values.len(), columns.len())));
        }
        Ok(Origin::DataTable { columns, values })
    }

    pub fn type_name(&mut self) -> Result<Type> {
        let place = self.place();
        let name = self.name()?;
        Type::parse(&name).ok_or_else(|| place.error(format!("{name} is not a type")))
    }

    /// `name = expression`, or an expression.
    pub fn item(&mut self) -> Result<Item> {
        let is_named =
            matches!(self.peek(), Token::Word(_) | Token::Quoted(_)) && matches!(self.peek_second(), Token::Sign("="));
        let name = if is_named { Some(self.name()?) } else { None };
        self.at += usize::from(is_named);
        Ok(Item { name, expr: self.expression()? })
    }
}
