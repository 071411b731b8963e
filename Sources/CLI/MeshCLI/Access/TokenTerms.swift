// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshReplication
import MeshRules

/// The grants and the lifetime that a token is meant to have. Times are milliseconds since 1970.
struct TokenTerms: Hashable {
    static let days: ClosedRange<Int> = 1...36_500
    static let day: UInt64 = 86_400_000

    /// In their canonical spelling and order.
    let allow: [String]
    /// Nil if it never expires.
    let days: Int?

    init(allow: [String], days: Int?) {
        self.allow = Set(allow.map { AppGrant($0)?.text ?? $0 }).sorted()
        self.days = days
    }

    init(of token: TokenView) {
        let days: Int? = token.expiresMs.map { end in
            let halfDays: UInt64 = (end - min(end, token.issuedMs ?? 0)) / (Self.day / 2)
            return min(max(Int(halfDays + 1) / 2, Self.days.lowerBound), Self.days.upperBound)
        }
        self.init(allow: token.allow, days: days)
    }

    static func check(_ allow: [String]) throws {
        if let objection = SystemNamespaces.objection(to: allow.compactMap { AppGrant($0) }) {
            throw Failure(objection)
        }
    }

    static func expiry(days: Int, from now: UInt64) -> UInt64 { now + UInt64(days) * day }

    /// The grants of a token that these terms do not include.
    func withdrawn(from token: TokenView) -> [String] {
        let own: [AppGrant] = allow.compactMap { AppGrant($0) }
        return token.allow.compactMap { AppGrant($0) }
            .filter { old in !own.contains { $0.includes(old) } }.map(\.text)
    }

    /// The change that gives a token these terms. An extension is due in the last third of the
    /// lifetime, which is never later than the health check's warning.
    func change(to token: TokenView, at now: UInt64) -> TokenChange {
        var change = TokenChange()
        if TokenTerms(of: token).allow != allow { change.allow = allow }
        if let days {
            let expiry: UInt64 = Self.expiry(days: days, from: now)
            // The extra day allows for another administrator's clock.
            let accepted: ClosedRange<UInt64> = (now + (expiry - now) / 3)...(expiry + Self.day)
            if !accepted.contains(token.end) { change.expiresMs = expiry }
        } else if token.expiresMs != nil {
            change.expiresMs = 0
        }
        return change
    }
}

extension TokenView {
    var siteName: String { site ?? "" }
    var fullName: String { "\(siteName)/\(name)" }
    /// The expiry, which is the largest value for a token that has none.
    var end: UInt64 { expiresMs ?? .max }
    var isSuspended: Bool { expiresMs == TokenAmendment.suspension }
    /// When it stops working, or has stopped.
    fileprivate var lastUse: UInt64 { isSuspended ? issuedMs ?? 0 : end }
}

extension [TokenView] {
    /// The token that lasts longest of each `SITE/NAME`, without the sessions of paired devices.
    var currentByName: [String: TokenView] {
        let tokens: [TokenView] = filter { $0.allow.last?.hasPrefix("_session:") != true }
        return Dictionary(tokens.map { ($0.fullName, $0) }) { $0.lastUse >= $1.lastUse ? $0 : $1 }
    }
}
