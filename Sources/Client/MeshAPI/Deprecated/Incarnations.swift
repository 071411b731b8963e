// SPDX-License-Identifier: Apache-2.0

// The JSON field `life` is the writer generation. Clients of release bf53ad9 require it under the
// name `incarnation`.

private enum LogField: String, CodingKey {
    case node, scope, life, incarnation, frontier, through, known, lists
}

extension LogView {
    /// The former name of `life`.
    @available(*, deprecated, renamed: "life")
    public var incarnation: String {
        get { life }
        set { life = newValue }
    }

    /// Takes `life` under its former name.
    @available(*, deprecated, renamed: "init(node:life:frontier:)")
    public init(node: String, incarnation: String, frontier: UInt64) {
        self.init(node: node, life: incarnation, frontier: frontier)
    }

    /// Encodes `life` under both names.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: LogField.self)
        try fields.encode(node, forKey: .node)
        try fields.encode(life, forKey: .life)
        try fields.encode(life, forKey: .incarnation)
        try fields.encode(frontier, forKey: .frontier)
    }
}

extension RevocationPlanView.Log {
    /// The former name of `life`.
    @available(*, deprecated, renamed: "life")
    public var incarnation: String {
        get { life }
        set { life = newValue }
    }

    /// Takes `life` under its former name.
    @available(*, deprecated, message: "use init(scope:life:through:known:lists:)")
    public init(scope: String, incarnation: String, through: UInt64, known: UInt64) {
        self.init(scope: scope, life: incarnation, through: through, known: known, lists: [])
    }

    /// Encodes `life` under both names.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: LogField.self)
        try fields.encode(scope, forKey: .scope)
        try fields.encode(life, forKey: .life)
        try fields.encode(life, forKey: .incarnation)
        try fields.encode(through, forKey: .through)
        try fields.encode(known, forKey: .known)
        try fields.encode(lists, forKey: .lists)
    }
}
