//! Arguments of `expose` and `connect`.

use std::net::{Ipv4Addr, SocketAddr};

use clap::{ArgGroup, Args, value_parser};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("audience").required(true).multiple(true)))]
pub(in crate::cli) struct Expose {
    /// The port that callers name
    #[arg(value_parser = value_parser!(u16).range(1..))]
    pub(in crate::cli) port: u16,
    /// Allow this member; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',', group = "audience")]
    pub(in crate::cli) to: Vec<String>,
    /// Allow the members with this tag in the team's directory; repeatable
    #[arg(
        long = "tag",
        value_name = "TAG",
        value_delimiter = ',',
        group = "audience"
    )]
    pub(in crate::cli) tags: Vec<String>,
    /// Allow the team's owner and administrators
    #[arg(long, group = "audience")]
    pub(in crate::cli) admins: bool,
    /// Lead to this address [default: PORT on loopback]
    #[arg(long, value_name = "[IP:]PORT", value_parser = local_address)]
    pub(in crate::cli) target: Option<SocketAddr>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Connect {
    /// The member
    #[arg(value_name = "NAME")]
    pub(in crate::cli) peer: String,
    /// The port that it exposes
    #[arg(value_parser = value_parser!(u16).range(1..))]
    pub(in crate::cli) port: u16,
    /// Forward this local port until interrupted, on loopback unless an IP is given; 0 picks a free port
    #[arg(long, value_name = "[IP:]PORT", value_parser = local_address)]
    pub(in crate::cli) listen: Option<SocketAddr>,
}

fn local_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = text.trim();
    let port = text
        .strip_prefix("localhost:")
        .unwrap_or(text)
        .parse::<u16>();
    let address = port
        .map(|port| (Ipv4Addr::LOCALHOST, port).into())
        .or_else(|_| text.parse());
    address.map_err(
        |_| "expected a port, or an IP address with a port, such as 8080 or 192.168.1.20:80",
    )
}
