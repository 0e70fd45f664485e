//! Parsers for values as people type them, shared by flags, the configuration and the HTTP API.
//!
//! Each ignores surrounding whitespace, and returns a message for the user as its error.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytesize::ByteSize;

/// Keeps deadlines from overflowing.
const WAIT_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Parses `true`, `yes`, `on` or `1`, and their opposites, in any case.
///
/// # Errors
/// The text is none of these.
pub fn parse_boolean(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

/// Cuts a host name that is too long for a node's name. A hash of the whole keeps similar names distinct.
#[doc(hidden)]
pub fn shortened_name(name: &str) -> Option<String> {
    use crate::contacts::{NAME_MAX_CHARS, composed};
    const DIGITS: usize = 6;
    let name = composed(name.trim());
    let start = String::from_iter(name.chars().take(NAME_MAX_CHARS - 1 - DIGITS));
    let hash = blake3::hash(name.as_bytes()).to_string();
    (name.chars().count() > NAME_MAX_CHARS).then(|| format!("{start}-{hash:.DIGITS$}"))
}

/// Parses a duration such as `500ms`, `5s` or `7d`. A bare number is seconds.
///
/// # Errors
/// The text is not a duration of at most a year.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = parse_duration_in(text, Duration::from_secs(1)).ok();
    duration.filter(|it| *it <= WAIT_MAX).ok_or_else(|| {
        "expected a duration of at most a year, such as 500ms, 5s, 2m, 1h or 7d".to_owned()
    })
}

/// Parses a duration such as `5s` or `30d`. A bare number counts in `unit`.
///
/// # Errors
/// The text is not a duration.
pub fn parse_duration_in(text: &str, unit: Duration) -> Result<Duration, String> {
    let text = text.trim();
    let duration = match text.parse::<f64>() {
        Ok(count) => Duration::try_from_secs_f64(count * unit.as_secs_f64()).ok(),
        Err(_) => parse_with_units(text),
    };
    duration.ok_or_else(|| format!("{text:?} is not a duration; write it as 500ms, 5s, 1h or 30d"))
}

/// Refuses `M`, which the library reads as months, although people who type capitals mean minutes.
fn parse_with_units(text: &str) -> Option<Duration> {
    if text.contains('M') {
        return None;
    }
    humantime::parse_duration(text).ok()
}

/// Parses a point in time into Unix milliseconds: a date, an RFC 3339 timestamp, Unix seconds or milliseconds, or a
/// duration before `now`, such as `2h` or `2h ago`. A time without an offset is UTC.
///
/// # Errors
/// The text is none of these.
pub fn parse_time(text: &str, now: SystemTime) -> Result<u64, String> {
    let text = text.trim();
    let time = match text.trim_start_matches('@').parse::<u64>() {
        Ok(seconds @ 1_000_000_000..10_000_000_000) => {
            UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
        }
        Ok(ms @ 1_000_000_000_000..10_000_000_000_000) => {
            UNIX_EPOCH.checked_add(Duration::from_millis(ms))
        }
        Ok(_) => None,
        Err(_) => parse_timestamp(text).or_else(|| {
            let ago = parse_with_units(text.trim_start_matches('-').trim_end_matches("ago").trim());
            Some(now.checked_sub(ago?).unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH))
        }),
    };
    let ms =
        time.and_then(|time| u64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok());
    ms.ok_or_else(|| format!("{text:?} is not a time; write it as 2h, 2026-03-01, 2026-03-01T09:30:00Z or Unix seconds"))
}

/// RFC 3339, in which the offset, the seconds or the whole time of day may be missing.
fn parse_timestamp(text: &str) -> Option<SystemTime> {
    let text = text.to_ascii_uppercase();
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((&text, "00:00"));
    let (clock, zone) = time.split_at(time.find(['+', '-', 'Z']).unwrap_or(time.len()));
    let seconds = if clock.matches(':').count() == 1 {
        ":00"
    } else {
        ""
    };
    let local = humantime::parse_rfc3339_weak(&format!("{date}T{}{seconds}", clock.trim())).ok()?;
    if matches!(zone, "" | "Z") {
        return Some(local);
    }
    let digits = zone.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match (digits.split_once(':'), digits.len()) {
        (Some(parts), _) => parts,
        (None, 3 | 4) => digits.split_at_checked(digits.len() - 2)?,
        (None, _) => (digits, "00"),
    };
    let number = |text: &str, below: u64| {
        let is_plain = text.len() <= 2 && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u64>()
            .ok()
            .filter(|number| is_plain && *number < below)
    };
    let offset = Duration::from_secs(number(hours, 24)? * 3_600 + number(minutes, 60)? * 60);
    match zone.starts_with('+') {
        true => local.checked_sub(offset),
        false => local.checked_add(offset),
    }
}

/// Parses a size such as `64MiB` or `1.5 GB`. A bare number is bytes.
///
/// # Errors
/// The text is not a size.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let size = text.parse::<ByteSize>().map(|size| size.as_u64());
    size.map_err(|_| format!("{text:?} is not a size; write it as 65536, 64KiB, 64MiB or 1GB"))
}

/// Parses an address to listen on: `IP:PORT`, `NAME:PORT`, or `:PORT` for every IPv4 interface.
///
/// A name other than `localhost` is resolved, which blocks.
///
/// # Errors
/// The port is missing, or the name does not resolve.
pub fn parse_listen_address(text: &str) -> Result<SocketAddr, String> {
    parse_address(text, Ipv4Addr::UNSPECIFIED)
}

/// Like [`parse_listen_address`], but `:PORT` means loopback.
///
/// # Errors
/// Those of [`parse_listen_address`].
pub fn parse_local_address(text: &str) -> Result<SocketAddr, String> {
    parse_address(text, Ipv4Addr::LOCALHOST)
}

fn parse_address(text: &str, omitted_host: Ipv4Addr) -> Result<SocketAddr, String> {
    let text = text.trim();
    let bare = text.strip_prefix("http://").unwrap_or(text);
    let bare = bare.trim_end_matches('/');
    if let Ok(address) = bare.parse() {
        return Ok(address);
    }
    let parts = bare.split_once(':');
    let Some((host, port)) = parts.and_then(|(host, port)| Some((host, port.parse().ok()?))) else {
        return Err(format!(
            "{text:?} is not a socket address; write it as 127.0.0.1:7420, localhost:7420, :7420 or [::]:7420"
        ));
    };
    let ip = match host {
        "" => omitted_host.into(),
        _ if host.eq_ignore_ascii_case("localhost") => Ipv4Addr::LOCALHOST.into(),
        _ => resolve(host)?,
    };
    Ok(SocketAddr::new(ip, port))
}

/// The first IPv4 address of `host`, or else its first IPv6 address.
fn resolve(host: &str) -> Result<IpAddr, String> {
    let found = (host, 0).to_socket_addrs().into_iter().flatten();
    let first = found
        .map(|address| address.ip())
        .min_by_key(IpAddr::is_ipv6);
    first.ok_or_else(|| format!("cannot resolve {host:?}; give an IP address of this machine"))
}

/// Completes `HOST:PORT` and `:PORT` to a URL. Other text is only trimmed.
#[doc(hidden)]
pub fn complete_url(text: &str) -> String {
    let text = text.trim();
    let authority = text.split('/').next().unwrap_or(text);
    match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => match host {
            "" => format!("http://{}{text}", Ipv4Addr::LOCALHOST),
            _ => format!("http://{text}"),
        },
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_accepted_as_people_write_it() {
        let midnight_ms = 1_772_323_200_000;
        let now = UNIX_EPOCH + Duration::from_millis(midnight_ms + 7_200_000);
        for text in [
            "2026-03-01",
            " 2026-03-01 00:00 ",
            "2026-03-01t00:00:00.000z",
            "2026-03-01T05:30:00+05:30",
            "2026-02-28 19:00:00 -0500",
            "1772323200",
            "@1772323200",
            "2026-03-01T01:00+1:00",
            "2026-03-01T01:00+1",
            "2026-03-01T01:00+01",
            "2026-03-01T05:30+530",
            "2026-02-28T20:30-3:30",
            "1772323200000",
            "2h",
            "-120m",
            "2 hours ago",
        ] {
            assert_eq!(parse_time(text, now), Ok(midnight_ms), "{text}");
        }
        for text in [
            "",
            "7",
            "2026",
            "2026-13-01",
            "2026-03-01T00:00+99:00",
            "2026-03-01T00:00+",
            "2026-03-01T00:00+01:75",
            "2026-03-01T00:00++1",
            "2026-03-01T00:00Z01",
            "soon",
        ] {
            assert!(parse_time(text, now).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_take_units_fractions_and_whitespace() {
        for (text, ms) in [
            ("5", 5_000),
            ("0.5", 500),
            (" 5s\r\n", 5_000),
            ("1h 30m", 5_400_000),
            ("30d", 2_592_000_000),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_millis(ms)),
                "{text}"
            );
        }
        for text in [
            "", "-1", "soon", "NaN", "inf", "1e300", "400d", "5 MiB", "10M", "1h 5M",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        let day = Duration::from_secs(86_400);
        assert_eq!(parse_duration_in("400", day), Ok(400 * day));
        assert!(parse_time("10M", SystemTime::now()).is_err());
    }

    #[test]
    fn sizes_tell_binary_from_decimal_units() {
        for (text, bytes) in [
            ("65536", 65_536),
            ("64MiB\r\n", 64 << 20),
            ("64 mib", 64 << 20),
            ("64MB", 64_000_000),
            ("1.5GiB", 3 << 29),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "-1", "MiB", "30d", "1,5GB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn addresses_take_names_and_an_omitted_host() {
        for (text, listen, local) in [
            (":7420", "0.0.0.0:7420", "127.0.0.1:7420"),
            ("LocalHost:7420", "127.0.0.1:7420", "127.0.0.1:7420"),
            (" [::1]:1\r\n", "[::1]:1", "[::1]:1"),
            ("http://127.0.0.2:80/", "127.0.0.2:80", "127.0.0.2:80"),
        ] {
            assert_eq!(parse_listen_address(text), Ok(listen.parse().unwrap()));
            assert_eq!(parse_local_address(text), Ok(local.parse().unwrap()));
        }
        for text in ["", "7420", "localhost", ":70000", "::1:7420", "https://a:1"] {
            assert!(parse_listen_address(text).is_err(), "{text}");
        }
    }
}
