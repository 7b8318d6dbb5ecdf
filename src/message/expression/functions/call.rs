//! The arguments of one call, as a function reads them.

use std::rc::Rc;

use regex::Regex;

use crate::expression::error::Failure;
use crate::expression::meter::Meter;
use crate::expression::text::Text;
use crate::expression::value::Value;

pub(in crate::expression) struct Call<'call, 'a> {
    pub(in crate::expression) name: &'static str,
    /// The receiver comes first.
    pub(in crate::expression) arguments: Vec<Value<'a>>,
    pub(in crate::expression) pattern: Option<&'call Regex>,
    pub(in crate::expression) meter: &'call Meter,
}

impl<'a> Call<'_, 'a> {
    /// The argument as it came, so that it keeps its spelling.
    pub(super) fn unparsed(&self, index: usize) -> Result<&Value<'a>, Failure> {
        self.arguments.get(index).ok_or_else(|| self.mismatch())
    }

    pub(super) fn parsed(&self, index: usize) -> Result<Value<'a>, Failure> {
        self.unparsed(index)?.clone().parsed(self.meter)
    }

    pub(super) fn text(&self, index: usize) -> Result<Text<'a>, Failure> {
        let Value::String(text) = self.parsed(index)? else {
            return Err(self.mismatch());
        };
        Ok(text)
    }

    pub(super) fn int(&self, index: usize) -> Result<i64, Failure> {
        let Value::Int(number) = self.parsed(index)? else {
            return Err(self.mismatch());
        };
        Ok(number)
    }

    pub(super) fn list(&self, index: usize) -> Result<Rc<[Value<'a>]>, Failure> {
        let Value::List(items) = self.parsed(index)? else {
            return Err(self.mismatch());
        };
        Ok(items)
    }

    /// An item of a list that must have only strings.
    pub(super) fn item_text(&self, item: &Value<'a>) -> Result<Text<'a>, Failure> {
        let Value::String(text) = item.clone().parsed(self.meter)? else {
            return Err(self.unusable("an item of the list is not a string"));
        };
        Ok(text)
    }

    /// Reads an argument that can be left out.
    pub(super) fn if_given<T>(
        &self,
        index: usize,
        read: fn(&Self, usize) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        let is_given = index < self.arguments.len();
        is_given.then(|| read(self, index)).transpose()
    }

    /// A number of repetitions. There is no limit if it is negative or left out.
    pub(super) fn limit(&self, index: usize) -> Result<usize, Failure> {
        let limit = self.if_given(index, Self::int)?;
        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        Ok(limit.unwrap_or(usize::MAX))
    }

    pub(super) fn regex(&self) -> Result<&Regex, Failure> {
        self.pattern.ok_or_else(|| self.mismatch())
    }

    /// Charges for a new text that is at most a few times as long as the arguments.
    pub(super) fn metered_string(&self, text: String) -> Result<Value<'a>, Failure> {
        self.meter.charge_text(text.len())?;
        Ok(Value::string(text))
    }

    pub(super) fn mismatch(&self) -> Failure {
        Failure::types(self.name, &self.arguments)
    }

    /// The types fit, and a value does not.
    pub(super) const fn unusable(&self, why: &'static str) -> Failure {
        Failure::Argument {
            function: self.name,
            why,
        }
    }

    pub(super) const fn out_of_range(&self) -> Failure {
        Failure::OutOfRange(self.name)
    }
}
