// SPDX-License-Identifier: Apache-2.0

/// A type with properties that were plain strings in release bf53ad9.
///
/// A type cannot declare two properties of one name, but a protocol extension can add the second.
/// The compiler chooses it only where the context requires a `String`.
public protocol StringProperties {}

extension PeerView: StringProperties {}
extension WhyView: StringProperties {}
extension AddressView: StringProperties {}
extension ServerContentView: StringProperties {}
extension BatchRequest: StringProperties {}

extension StringProperties where Self == PeerView {
    /// The state as a string. Assigning an unknown state sets `away`.
    @available(*, deprecated, message: "use the typed property") @_disfavoredOverload
    public var state: String {
        get { state.rawValue }
        set { state = PeerState(rawValue: newValue) ?? .away }
    }
}

extension StringProperties where Self == WhyView {
    /// The code as a string.
    @available(*, deprecated, message: "use the typed property") @_disfavoredOverload
    public var code: String {
        get { code.rawValue }
        set { code = StableCode(rawValue: newValue) }
    }
}

extension StringProperties where Self == AddressView {
    /// The discovery source as a string.
    @available(*, deprecated, message: "use the typed property") @_disfavoredOverload
    public var rung: String {
        get { rung.rawValue }
        set { rung = StableCode(rawValue: newValue) }
    }

    /// The code as a string.
    @available(*, deprecated, message: "use the typed property") @_disfavoredOverload
    public var code: String? {
        get { code?.rawValue }
        set { code = newValue.map { StableCode<WhyView>(rawValue: $0) } }
    }
}

extension StringProperties where Self == ServerContentView {
    /// The phase as a string.
    @available(*, deprecated, message: "use the typed property") @_disfavoredOverload
    public var phase: String {
        get { phase.rawValue }
        set { phase = StableCode(rawValue: newValue) }
    }
}

extension StringProperties where Self == BatchRequest {
    /// The namespace; empty if each write names its own.
    @available(*, deprecated, message: "the namespace is optional") @_disfavoredOverload
    public var namespace: String {
        get { namespace ?? "" }
        set { namespace = Optional(newValue) }
    }
}

extension PeerState {
    /// Matches a string pattern in a `switch`.
    @available(*, deprecated, message: "match the typed value") @_disfavoredOverload
    public static func ~= (pattern: String, value: Self) -> Bool { pattern == value.rawValue }
}

extension StableCode {
    /// Matches a string pattern in a `switch`.
    @available(*, deprecated, message: "match the typed value") @_disfavoredOverload
    public static func ~= (pattern: String, value: Self) -> Bool { pattern == value.rawValue }
}
