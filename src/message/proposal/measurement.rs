//! Recognizes the name of a measurement, whose next value can have a fraction.

const QUANTITIES: [&str; 34] = [
    "altitude",
    "angle",
    "celsius",
    "current",
    "distance",
    "energy",
    "fahrenheit",
    "frequency",
    "hum",
    "humidity",
    "illuminance",
    "lat",
    "latency",
    "latitude",
    "lng",
    "lon",
    "longitude",
    "lux",
    "moisture",
    "percent",
    "percentage",
    "power",
    "pressure",
    "ratio",
    "speed",
    "temp",
    "temperature",
    "utilization",
    "velocity",
    "volt",
    "voltage",
    "volts",
    "watts",
    "weight",
];
/// Units and other words that can follow the quantity, as in `temp_c_max`.
const QUALIFIERS: [&str; 20] = [
    "a", "avg", "c", "f", "hpa", "hz", "k", "kg", "km", "kmh", "kw", "kwh", "m", "max", "mean",
    "min", "ms", "pct", "v", "w",
];
/// With one of these words, the number must stay exact, as in `price_current`.
const EXACT: [&str; 20] = [
    "amount", "balance", "cents", "charge", "code", "cost", "count", "credit", "discount", "fee",
    "id", "index", "key", "number", "page", "payment", "price", "revenue", "salary", "tax",
];

/// `name` is in snake case.
pub(super) fn is_measurement(name: &str) -> bool {
    let quantity = name.rsplit('_').find(|word| !QUALIFIERS.contains(word));
    quantity.is_some_and(|word| QUANTITIES.contains(&word))
        && !name.split('_').any(|word| EXACT.contains(&word))
}
