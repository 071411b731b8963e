// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshBasics
internal import MeshHTTPServer
internal import NIOHTTP1

/// The pages on which shop staff enter the one-time code that unlocks an encrypted server. They
/// need no script and no other file.
enum UnlockPage {
    static let path: String = "/unlock"

    private static let groupCount: Int = 8
    private static let field: String = "group"
    private static let style: String = """
        <style>
        body { font: 1.2rem/1.5 sans-serif; max-width: 36rem; margin: 2rem auto; padding: 0 1rem }
        code, input { font: bold 1.4rem monospace }
        label { display: inline-block; margin: 0 1rem 1rem 0 }
        input { display: block; width: 8ch }
        button { display: block; font: inherit; padding: .5rem 2rem }
        [role=alert] { color: #a00; font-weight: bold }
        </style>
        """

    /// It has no style, because a running server sends it too, under a stricter policy.
    static let unlocked: Response = page(
        "This server is unlocked", status: .ok, head: "",
        body:
            "<p>The other servers on this network follow within a minute. If one stays locked, open /unlock on that server.</p>"
    )

    /// Stands in for any other page. It reloads, so that an unattended screen recovers.
    static let notice: Response = page(
        "This server is locked", status: .serviceUnavailable,
        head: style + #"<meta http-equiv="refresh" content="5">"#,
        body: #"<p>If this message stays, <a href="\#(path)">unlock the server by phone</a>.</p>"#)

    /// - Parameter typed: the last attempt, so that only a wrong group has to be typed again.
    static func form(_ lock: LockView, typed: [String] = [], problem: Problem? = nil) -> Response {
        guard lock.locked else { return unlocked }
        let status = HTTPResponseStatus(statusCode: problem?.status ?? 200)
        var body: String = """
            <p>Call your support desk, and read this to them:</p>
            <p>Server: <code>\(escape(lock.site))/\(escape(lock.node))</code></p>
            """
        if let challenge = lock.challenge {
            let alert: String? = problem.map {
                "<p role=alert>Not unlocked: \(escape($0.detail)).</p>"
            }
            body += """
                <p>Challenge: <code id="challenge">\(challenge)</code></p>
                <p>Then type the code that they read to you.</p>\(alert ?? "")
                <form method="post" action="\(path)" autocomplete="off">
                \(inputs(typed))<button>Unlock</button>
                </form>
                """
        } else {
            body +=
                "<p role=alert>No code can unlock this server: \(escape(lock.reason ?? "")).</p>"
        }
        return page("This server is locked", status: status, head: style, body: body)
    }

    /// The values of a submitted form, in order.
    static func groups(in body: [UInt8]) throws -> [String] {
        try String(decoding: body, as: UTF8.self).split(separator: "&").map { pair in
            guard pair.hasPrefix(field + "="),
                let value = PercentEncoding.decode(
                    pair.dropFirst(field.count + 1), plus: UInt8(ascii: " "))
            else {
                throw Problem(.badRequest, "the body must be a form with fields named '\(field)'")
            }
            return String(decoding: value, as: UTF8.self)
        }
    }

    private static func inputs(_ typed: [String]) -> String {
        (0..<groupCount).map { (index: Int) -> String in
            let value: String = escape(typed.dropFirst(index).first ?? "")
            return
                #"<label>Group \#(index + 1)<input name="\#(field)" inputmode="numeric" value="\#(value)"></label>"#
        }.joined(separator: "\n")
    }

    private static func page(
        _ title: String, status: HTTPResponseStatus, head: String, body: String
    ) -> Response {
        let html: String = """
            <!doctype html>
            <html lang="en">
            <meta name="viewport" content="width=device-width, initial-scale=1">
            <title>\(title)</title>\(head)
            <h1>\(title)</h1>
            \(body)
            </html>
            """
        var response: Response = .plain(html, type: "text/html; charset=utf-8", status: status)
        response.headers[.contentSecurityPolicy] =
            "default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'"
        return response
    }

    private static func escape(_ text: String) -> String {
        text.unicodeScalars.map { (scalar: Unicode.Scalar) -> String in
            "&<>\"'".unicodeScalars.contains(scalar) ? "&#\(scalar.value);" : String(scalar)
        }.joined()
    }
}
