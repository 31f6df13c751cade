//! Methods and attributes of built-in types.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::rc::Rc;

use ipnet::IpNet;

use super::operators::compare;
use super::{Evaluator, MAX_ELEMENTS, MAX_TEXT_BYTES};
use crate::check::JSON;
use crate::codes;
use crate::hir::ExprId;
use crate::names::Name;
use crate::value::{Data, Origin, Value, write_scalar};

/// The reason why a method has no result.
enum Failure {
    /// A message for the user.
    None(String),
    Overflow,
    /// Wrong types, which the checker excludes, or values that are not yet known.
    NotApplicable,
}

/// Reading so many bytes of a string costs as much as visiting a value.
const BYTES_OF_A_PART: usize = 16;

impl Evaluator<'_> {
    /// An attribute. `from` is the origin of the value that has it, and of the keys of a map.
    pub(super) fn attribute(
        &self,
        data: &Data,
        name: Name,
        origin: Origin,
        from: Origin,
    ) -> Option<Value> {
        let found = match (data, self.program.names.text(name)) {
            (Data::Cidr(net), "first") => Data::Ip(net.network()),
            (Data::Cidr(net), "last") => Data::Ip(net.broadcast()),
            (Data::Cidr(net), "prefix") => Data::Int(i64::from(net.prefix_len())),
            (Data::Cidr(net), "count") => {
                Data::Int(i64::try_from(span_of(net)).ok()?.checked_add(1)?)
            }
            (Data::List(items), "count") => Data::count(items.len()),
            (Data::Range(first, last), "count") => {
                Data::Int(last.checked_sub(*first)?.checked_add(1)?.max(0))
            }
            (Data::Range(first, last), "first" | "last") if first > last => Data::None,
            (Data::Range(first, _), "first") => Data::Int(*first),
            (Data::Range(_, last), "last") => Data::Int(*last),
            (Data::List(items), "first" | "last") if items.is_empty() => Data::None,
            (Data::List(items), "first") => return items.first().cloned(),
            (Data::List(items), "last") => return items.last().cloned(),
            (Data::Map(entries), "count") => Data::count(entries.len()),
            (Data::Map(entries), "keys") => Data::list(
                entries
                    .keys()
                    .map(|key| Value::new(Data::Str(key.clone()), from)),
            ),
            (Data::Map(entries), "values") => Data::list(entries.values().cloned()),
            (Data::Str(text), "length") => Data::count(text.chars().count()),
            (Data::Script(script), "compressed_length") => {
                Data::count(miniz_oxide::deflate::compress_to_vec(script.text.as_bytes(), 9).len())
            }
            (Data::Script(script), "length") => Data::count(script.text.chars().count()),
            _ => return None,
        };
        Some(Value::new(found, origin))
    }

    pub(super) fn method(
        &mut self,
        module: u16,
        expr: ExprId,
        base: ExprId,
        name: Name,
        args: &[ExprId],
        origin: Origin,
    ) -> Value {
        let text = self.program.names.text(name);
        if text == JSON {
            return self.json(module, expr, base);
        }
        let value = self.eval(module, base);
        if value.is_opaque() {
            return self.undecided(module, base, value, origin);
        }
        let values = Vec::from_iter(args.iter().map(|arg| self.eval(module, *arg)));
        if let Some((operand, at)) = values
            .iter()
            .zip(args)
            .find(|(operand, _)| operand.is_opaque())
        {
            return self.undecided(module, *at, operand.clone(), origin);
        }
        // `distinct` compares all pairs of elements.
        let parts = match &value.data {
            Data::List(items) if text == "distinct" => items.len().saturating_mul(items.len()),
            Data::List(items) => items.len(),
            Data::Str(text) => text.len() / BYTES_OF_A_PART,
            _ => 0,
        };
        self.count_parts(parts);
        let value = match value.data {
            Data::Range(first, last) if last.saturating_sub(first) >= MAX_ELEMENTS as i64 => {
                return self.too_many(module, base);
            }
            Data::Range(first, last) => {
                let numbers =
                    (first..=last).map(|number| Value::new(Data::Int(number), value.origin));
                Value::new(Data::list(numbers), value.origin)
            }
            _ => value,
        };
        let args = Vec::from_iter(values.into_iter().map(|value| value.data));
        match apply(&value, text, &args, origin) {
            Ok(data) => Value::new(data, origin),
            Err(Failure::None(message)) => {
                self.fail(codes::ARITHMETIC, module, expr, message, None)
            }
            Err(Failure::Overflow) => self.overflow(module, expr),
            Err(Failure::NotApplicable) => match value.first_unresolved() {
                Some(open) => self.undecided(module, base, open.clone(), origin),
                None if value.has_runtime_value() => self.runtime_value_used(module, base),
                None => Value::error(origin),
            },
        }
    }
}

fn apply(value: &Value, name: &str, args: &[Data], origin: Origin) -> Result<Data, Failure> {
    let base = &value.data;
    let divide = |a: &i64, b: &i64| {
        let result = if name == "div" {
            a.checked_div_euclid(*b)
        } else {
            a.checked_rem_euclid(*b)
        };
        result.ok_or(Failure::Overflow)
    };
    Ok(match (base, name, args) {
        (_, "div" | "mod", [Data::Int(0) | Data::Bytes(0) | Data::Duration(0)]) => {
            return Err(Failure::None("division by zero".to_owned()));
        }
        (Data::Int(a), "div" | "mod", [Data::Int(b)]) => Data::Int(divide(a, b)?),
        (Data::Bytes(a), "div", [Data::Int(b)]) | (Data::Bytes(a), "mod", [Data::Bytes(b)]) => {
            Data::Bytes(divide(a, b)?)
        }
        (Data::Duration(a), "div", [Data::Int(b)])
        | (Data::Duration(a), "mod", [Data::Duration(b)]) => Data::Duration(divide(a, b)?),
        (_, "min" | "max", [other]) => {
            let order = compare(base, other).ok_or(Failure::NotApplicable)?;
            let keep = if name == "min" {
                order.is_le()
            } else {
                order.is_ge()
            };
            if keep { base.clone() } else { other.clone() }
        }
        (Data::Percent(percent), "of", [Data::Int(whole)]) => {
            let part = i128::from(*percent) * i128::from(*whole) / 100;
            Data::Int(i64::try_from(part).map_err(|_| Failure::Overflow)?)
        }
        (Data::Cidr(net), "contains", [Data::Ip(ip)]) => Data::Bool(net.contains(ip)),
        (Data::Cidr(net), "contains", [Data::Cidr(inner)]) => Data::Bool(net.contains(inner)),
        (Data::Cidr(net), "overlaps", [Data::Cidr(other)]) => {
            Data::Bool(net.contains(other) || other.contains(net))
        }
        (Data::Cidr(net), "host", [Data::Int(number)]) => Data::Ip(host(net, *number)?),
        (Data::Cidr(net), "subnet", [Data::Int(prefix), Data::Int(number)]) => {
            Data::Cidr(subnet(net, *prefix, *number)?)
        }
        (Data::Str(text), ..) => apply_to_string(text, name, args, origin)?,
        (Data::List(items), ..) => apply_to_list(value, items, name, args)?,
        (Data::Map(entries), "get", [Data::Str(key)]) => entries
            .get(key)
            .map_or(Data::None, |value| value.data.clone()),
        _ => return Err(Failure::NotApplicable),
    })
}

fn apply_to_string(text: &str, name: &str, args: &[Data], origin: Origin) -> Result<Data, Failure> {
    Ok(match (name, args) {
        ("contains", [Data::Str(part)]) => Data::Bool(text.contains(&**part)),
        ("starts_with", [Data::Str(part)]) => Data::Bool(text.starts_with(&**part)),
        ("ends_with", [Data::Str(part)]) => Data::Bool(text.ends_with(&**part)),
        ("is_http_url", []) => Data::Bool(super::text_formats::is_http_url(text)),
        ("is_ssh_key", []) => Data::Bool(super::text_formats::is_ssh_key(text)),
        ("is_age_recipient", []) => Data::Bool(super::text_formats::is_age_recipient(text)),
        ("is_time_zone", []) => Data::Bool(jiff::tz::TimeZoneDatabase::bundled().get(text).is_ok()),
        ("lower", []) => Data::Str(text.to_lowercase().into()),
        ("upper", []) => Data::Str(text.to_uppercase().into()),
        ("trim", []) => Data::Str(text.trim().into()),
        ("replace", [Data::Str(from), Data::Str(to)]) => {
            if from.is_empty() {
                return Err(Failure::None(
                    "an empty string cannot be replaced".to_owned(),
                ));
            }
            let grown = text.len() + text.matches(&**from).count() * to.len();
            if grown > MAX_TEXT_BYTES {
                return Err(text_too_long());
            }
            Data::Str(text.replace(&**from, to).into())
        }
        ("split", [Data::Str(separator)]) => {
            if separator.is_empty() {
                return Err(Failure::None(
                    "a string cannot be split at an empty string".to_owned(),
                ));
            }
            let parts = text
                .split(&**separator)
                .map(|part| Value::new(Data::Str(part.into()), origin));
            Data::list(parts)
        }
        _ => return Err(Failure::NotApplicable),
    })
}

/// `items` are the elements of `value`.
fn apply_to_list(
    value: &Value,
    items: &[Value],
    name: &str,
    args: &[Data],
) -> Result<Data, Failure> {
    Ok(match (name, args) {
        ("reverse", []) => Data::list(items.iter().rev().cloned()),
        ("sum", []) => {
            let add = |sum: i64, item: &Value| match item.data {
                Data::Int(number) => sum.checked_add(number).ok_or(Failure::Overflow),
                _ => Err(Failure::NotApplicable),
            };
            Data::Int(items.iter().try_fold(0, add)?)
        }
        ("distinct", []) => {
            /// Longer lists take seconds.
            const MAX_COMPARED: usize = 5_000;
            if items.len() > MAX_COMPARED {
                return Err(Failure::None(format!(
                    "`distinct` supports at most {MAX_COMPARED} elements"
                )));
            }
            if value.first_unresolved().is_some() || value.has_runtime_value() {
                return Err(Failure::NotApplicable);
            }
            let mut unique: Vec<Value> = Vec::new();
            for item in items.iter() {
                if !unique.contains(item) {
                    unique.push(item.clone());
                }
            }
            Data::List(Rc::new(unique))
        }
        ("join", [Data::Str(separator)]) => {
            let mut text = String::new();
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    text.push_str(separator);
                }
                if !write_scalar(&item.data, &mut text) {
                    return Err(Failure::NotApplicable);
                }
                if text.len() > MAX_TEXT_BYTES {
                    return Err(text_too_long());
                }
            }
            Data::Str(text.into())
        }
        _ => return Err(Failure::NotApplicable),
    })
}

fn text_too_long() -> Failure {
    Failure::None(format!("the string has more than {MAX_TEXT_BYTES} bytes"))
}

/// The number of the last address of a network.
fn span_of(net: &IpNet) -> u128 {
    let bits = u32::from(net.max_prefix_len() - net.prefix_len());
    1u128.checked_shl(bits).map_or(u128::MAX, |count| count - 1)
}

fn add_to(ip: IpAddr, offset: u128) -> Option<IpAddr> {
    Some(match ip {
        IpAddr::V4(ip) => IpAddr::V4(Ipv4Addr::from(
            u32::from(ip).checked_add(u32::try_from(offset).ok()?)?,
        )),
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from(u128::from(ip).checked_add(offset)?)),
    })
}

/// The address of a network with a number. The first one is 0.
fn host(net: &IpNet, number: i64) -> Result<IpAddr, Failure> {
    u128::try_from(number)
        .ok()
        .filter(|offset| *offset <= span_of(net))
        .and_then(|offset| add_to(net.network(), offset))
        .ok_or_else(|| {
            Failure::None(format!(
                "{net} has no address {number}: the last one is {}",
                span_of(net)
            ))
        })
}

/// The subnet of a network with a prefix length and a number. The first one is 0.
fn subnet(net: &IpNet, prefix: i64, number: i64) -> Result<IpNet, Failure> {
    let (own, max) = (net.prefix_len(), net.max_prefix_len());
    let prefix = u8::try_from(prefix)
        .ok()
        .filter(|length| (own..=max).contains(length))
        .ok_or_else(|| {
            Failure::None(format!(
                "{net} has no subnets with prefix length {prefix}: use {own} to {max}"
            ))
        })?;
    let last = 1u128
        .checked_shl(u32::from(prefix - own))
        .map_or(u128::MAX, |count| count - 1);
    let none = || {
        Failure::None(format!(
            "{net} has no subnet {number} with prefix length {prefix}: the last one is {last}"
        ))
    };
    let step = u32::from(max - prefix);
    let number = u128::try_from(number)
        .ok()
        .filter(|number| *number <= last)
        .ok_or_else(none)?;
    // The step of the whole address space does not fit, and the number is 0.
    let offset = number
        .checked_mul(1u128.checked_shl(step).unwrap_or(0))
        .ok_or_else(none)?;
    let address = add_to(net.network(), offset).ok_or_else(none)?;
    IpNet::new(address, prefix).map_err(|_| none())
}
