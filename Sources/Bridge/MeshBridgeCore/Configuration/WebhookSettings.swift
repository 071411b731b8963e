// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

package struct WebhookSettings: Sendable {
    package enum Proxy: Equatable, Sendable {
        case direct
        /// The variables `http_proxy`, `https_proxy` and `no_proxy` decide.
        case environment
        case url(String)
    }

    package let url: String
    package let credentials: Credentials
    package let secretFile: String
    package let proxy: Proxy
    package let proxyUsername: String?
    package let proxyPasswordFile: String?
    package let headers: [WebhookHeader]

    init(_ section: inout Section) throws {
        let broker = try Broker(&section, schemes: .http)
        guard broker.addresses.count == 1 else {
            throw section.failure("url", "a webhook takes one URL")
        }
        let address = broker.addresses[0]
        url = (broker.usesTLS ? "https://" : "http://") + address.authority + address.path
        credentials = broker.credentials
        guard let file = try section.file("secret_file") else {
            throw section.failure("secret_file", "is required")
        }
        secretFile = file
        proxy = try section.optional("proxy", parse: Self.proxy) ?? .direct
        proxyUsername = try section.text("proxy_username")
        proxyPasswordFile = try section.file("proxy_password_file")
        guard (proxyUsername == nil) == (proxyPasswordFile == nil),
            proxyUsername == nil || proxy != .direct
        else {
            throw section.failure(
                nil, "proxy_username and proxy_password_file need each other, and proxy")
        }
        headers = try WebhookHeader.read(&section, hasPassword: credentials.passwordFile != nil)
    }

    private static func proxy(_ text: String) throws -> Proxy {
        if text == "environment" { return .environment }
        guard let parts = URLComponents(string: text), parts.scheme == "http",
            parts.host?.isEmpty == false, (1...65_535).contains(parts.port ?? 0),
            ["", "/"].contains(parts.path)
        else { throw BridgeError("must be http://HOST:PORT or 'environment'") }
        guard parts.user == nil, parts.password == nil else {
            throw BridgeError(
                "must not contain credentials; use proxy_username and proxy_password_file")
        }
        return .url(text)
    }
}
