//! What a client or an instance sends, step by step.

pub type Fields = Vec<(String, Vec<u8>)>;

#[derive(Clone, PartialEq)]
pub enum Step {
    /// The first line and the headers, without the final line ends.
    Head(Vec<u8>),
    Body(Vec<u8>),
    /// Bytes without framing, for HTTP/1.
    Raw(Vec<u8>),
    /// Until the other end has received all that was sent.
    Wait,
    /// Until the client has a head, or the instance the whole request.
    Listen,
    /// With the trailers, each with its line end.
    End(Vec<u8>),
    Close,
    /// Until the proxy gives up the exchange.
    Linger,
}

#[derive(Clone, Default)]
pub struct Script(pub Vec<Step>);

impl Script {
    pub fn request<'a>(line: &str, host: &str, more: impl Iterator<Item = &'a str>) -> Self {
        let version = if line.contains(" HTTP/") {
            ""
        } else {
            " HTTP/1.1"
        };
        let mut head = format!("{line}{version}");
        if !host.is_empty() {
            head += &format!("\r\nHost: {host}");
        }
        Self::parse(vec![Step::Head(expand(&head))], more, false)
    }

    pub fn response(lines: &[&str]) -> Self {
        let lines = match lines {
            [] => &["Content-Type: text/plain", "body hello"],
            _ => lines,
        };
        let has_start = ["HTTP/", "raw ", "close"].map(|start| lines[0].starts_with(start));
        let head = (!has_start.contains(&true)).then(|| Step::Head("HTTP/1.1 200 OK".into()));
        Self::parse(Vec::from_iter(head), lines.iter().copied(), true)
    }

    fn parse<'a>(
        mut steps: Vec<Step>,
        lines: impl Iterator<Item = &'a str>,
        is_response: bool,
    ) -> Self {
        let (mut trailers, mut length) = (Vec::new(), None);
        for line in lines {
            match (line.split_once(' ').unwrap_or((line, "")), steps.last_mut()) {
                (("body", text), _) => {
                    *length.get_or_insert(0) += expand(text).len();
                    steps.push(Step::Body(expand(text)));
                }
                (("raw", text), _) => steps.push(Step::Raw(expand(text))),
                (("trailer", text), _) => trailers.extend(expand(&format!("{text}\r\n"))),
                (("wait", ""), _) => steps.push(Step::Wait),
                (("listen", ""), _) => steps.push(Step::Listen),
                (("close", ""), _) => steps.push(Step::Close),
                (("linger", ""), _) => steps.push(Step::Linger),
                _ if line.starts_with("HTTP/") => steps.push(Step::Head(expand(line))),
                (_, Some(Step::Head(head))) => head.extend(expand(&format!("\r\n{line}"))),
                _ => panic!("a header behind the body: {line}"),
            }
        }
        let is_open = steps.contains(&Step::Close);
        if let Some(Step::Head(head)) = steps.iter_mut().rfind(|s| matches!(s, Step::Head(_))) {
            let (line, fields) = split(head);
            let is_framed = ["content-length", "transfer-encoding"].map(|name| get(&fields, name));
            let length = length.or((is_response && !has_no_body(&line)).then_some(0));
            if let (Some(length), [None, None], false) = (length, is_framed, is_open) {
                head.extend(format!("\r\nContent-Length: {length}").bytes());
            }
        }
        steps.push(Step::End(trailers));
        Self(steps)
    }

    /// The first line and the headers of the final head.
    pub fn head(&self) -> (String, Fields) {
        let last = self.0.iter().rev().find_map(|step| match step {
            Step::Head(head) => Some(split(head)),
            _ => None,
        });
        last.unwrap_or_default()
    }

    pub fn add_header(&mut self, line: &str) {
        if let Step::Head(head) = &mut self.0[0] {
            head.extend(format!("\r\n{line}").bytes());
        }
    }
}

/// The status in the first line of a response.
pub fn status(line: &str) -> &str {
    line.split(' ').nth(1).unwrap_or_default()
}

pub fn is_interim(line: &str) -> bool {
    line.starts_with("HTTP/") && status(line).starts_with('1') && status(line) != "101"
}

pub fn has_no_body(line: &str) -> bool {
    status(line).starts_with('1') || matches!(status(line), "204" | "304")
}

pub fn get<'a>(fields: &'a Fields, name: &str) -> Option<&'a [u8]> {
    let mut all = fields.iter();
    all.find_map(|(known, value)| known.eq_ignore_ascii_case(name).then_some(&value[..]))
}

pub fn split(head: &[u8]) -> (String, Fields) {
    let end = head.iter().position(|byte| *byte == b'\r');
    let (line, rest) = head.split_at(end.unwrap_or(head.len()));
    (show(line), fields(rest))
}

pub fn fields(lines: &[u8]) -> Fields {
    let lines = lines.split(|byte| *byte == b'\n');
    let field = |line: &[u8]| {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        Some((show(name), value[1..].trim_ascii().to_vec()))
    };
    lines.filter_map(field).collect()
}

pub fn show(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => text.extend(byte.escape_ascii().map(char::from)),
        }
    }
    text
}

/// Replaces `{COUNT*TEXT}`, `\r`, `\n` and `\xNN`.
pub fn expand(text: &str) -> Vec<u8> {
    let repetition = text.split_once('{').and_then(|(before, rest)| {
        let (count, rest) = rest.split_once('*')?;
        Some((before, count.parse::<usize>().ok()?, rest.split_once('}')?))
    });
    if let Some((before, count, (piece, after))) = repetition {
        let pieces = match piece.split_once('#') {
            Some((left, right)) => (0..count).map(|n| format!("{left}{n}{right}")).collect(),
            None => piece.repeat(count),
        };
        return [before, &pieces, after].map(expand).concat();
    }
    let text = text.replace("\\r", "\r").replace("\\n", "\n");
    let mut parts = text.split("\\x");
    let mut bytes = Vec::from(parts.next().unwrap());
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(&part.as_bytes()[2..]);
    }
    bytes
}
