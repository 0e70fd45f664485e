//! Live messages.

use js_sys::Promise;
use wasm_bindgen::prelude::*;

use super::WebNode;
use super::args::Arg;
use super::values::{self, text};
use crate::error::Result;
use crate::node::{LiveBatch, LiveSource, LiveTarget};

/// A peer, or an object that names a group.
fn target(to: JsValue) -> Result<LiveTarget> {
    let to = Arg("to", to);
    match to.get("group").optional(Arg::group)? {
        Some(group) => Ok(LiveTarget::Group(group)),
        None => to.peer().map(LiveTarget::Peer),
    }
}

fn source(options: &Arg) -> Result<LiveSource> {
    let group = options.get("group");
    if let Some(is_here) = options.get("isHere").optional(Arg::flag)? {
        return Ok(LiveSource::Presence(group.group()?, is_here));
    }
    let namespace = options.get("namespace").text()?;
    Ok(LiveSource::Messages(group.optional(Arg::group)?, namespace))
}

#[wasm_bindgen]
impl WebNode {
    /// Sends or drops a live message, and resolves at once.
    #[wasm_bindgen(js_name = sendLive)]
    pub fn send_live(&self, to: JsValue, namespace: JsValue, body: JsValue) -> Promise {
        let args = || {
            let to = target(to)?;
            let namespace = Arg("namespace", namespace).text()?;
            Ok((to, namespace, Arg("body", body).bytes()?))
        };
        self.promise(
            (args(), JsValue::UNDEFINED),
            async |node, (to, namespace, body)| {
                node.send_live(&to, &namespace, &body)?;
                Ok(JsValue::UNDEFINED)
            },
        )
    }

    /// Counts live messages that the page has dropped.
    #[wasm_bindgen(js_name = skipLive)]
    pub fn skip_live(&self, to: JsValue, namespace: JsValue, messages: JsValue) -> Promise {
        let args = || {
            let to = target(to)?;
            let namespace = Arg("namespace", namespace).text()?;
            Ok((to, namespace, Arg("messages", messages).number()?))
        };
        self.promise(
            (args(), JsValue::UNDEFINED),
            async |node, (to, namespace, messages)| {
                node.skip_live(&to, &namespace, messages)?;
                Ok(JsValue::UNDEFINED)
            },
        )
    }

    /// Resolves to a destination's DID once it has answered.
    #[wasm_bindgen(js_name = reachLive)]
    pub fn reach_live(&self, to: JsValue, namespace: JsValue, signal: JsValue) -> Promise {
        let args = || Ok((Arg("to", to).peer()?, Arg("namespace", namespace).text()?));
        self.promise((args(), signal), async |node, (to, namespace)| {
            Ok(text(node.reach_live(&to, &namespace).await?))
        })
    }

    /// Resolves to the DIDs of a group's members that listen, once a host has named them.
    #[wasm_bindgen(js_name = reachGroup)]
    pub fn reach_group(&self, group: JsValue, namespace: JsValue, signal: JsValue) -> Promise {
        let args = || {
            Ok((
                Arg("group", group).group()?,
                Arg("namespace", namespace).text()?,
            ))
        };
        self.promise((args(), signal), async |node, (group, namespace)| {
            Ok(values::list(
                node.reach_group(group, &namespace).await?,
                text,
            ))
        })
    }

    /// Takes a listener's messages, or the changes of a group's presence.
    /// The first call with its number starts the listener, so a repeat at another node
    /// continues there. Without `wait`, the call does only that.
    #[wasm_bindgen(js_name = receiveLive)]
    pub fn receive_live(&self, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let listener = options.get("listener").number()?;
            Ok((listener, source(&options)?, options.get("wait").flag()?))
        };
        self.promise((args(), signal), async |node, (listener, source, waits)| {
            node.listen_live(listener, &source)?;
            let batch = if waits {
                node.receive_live(listener).await?
            } else {
                LiveBatch::Messages(Vec::new())
            };
            Ok(match batch {
                LiveBatch::Messages(messages) => {
                    values::list(messages, |message| values::live_message(node, &message))
                }
                LiveBatch::Changes(changes) => {
                    values::list(changes, |change| values::presence_change(node, change))
                }
            })
        })
    }

    /// Ends a listener. Abort its waiting call first.
    #[wasm_bindgen(js_name = closeListener)]
    pub fn close_listener(&self, listener: JsValue) -> Promise {
        let listener = Arg("listener", listener).number();
        self.promise((listener, JsValue::UNDEFINED), async |node, listener| {
            node.close_listener(listener);
            Ok(JsValue::UNDEFINED)
        })
    }
}
