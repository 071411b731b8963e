// SPDX-License-Identifier: Apache-2.0

/// What a token can pass on to its children, which are delegated tokens and paired sessions.
extension AppToken {
    /// How a delegated token descends from a stored one.
    package struct Descent: Hashable, Sendable {
        package let delegation: SignedDelegation
        package let parentName: String
        let isFromInvitation: Bool
    }

    package var mayDelegate: Bool { grants.contains(where: \.allowsDelegation) }

    /// Whether anybody may be holding the token: it is an invitation, or was issued for one.
    package var isGuest: Bool { isInvitation || descent?.isFromInvitation == true }

    /// Nil for a stored token that is not an invitation.
    package var limits: Delegation.Limits? {
        isInvitation ? .standard : descent?.delegation.terms.limits
    }

    /// The longest lifetime and the highest limits of the tokens that this one can delegate.
    package var delegationCeiling: (seconds: Int, limits: Delegation.Limits) {
        isInvitation ? (Delegation.standardSeconds, .standard) : (Delegation.secondsMax, .highest)
    }

    /// The grants that apply to the holder's own requests.
    package var effectiveGrants: [AppGrant] {
        if isInvitation { return grants.filter { !$0.isTemplate && Delegation.mayHold($0) } }
        return operatorRight == nil ? grants : grants + OperatorGrant.implied
    }

    package func mayPassOn(_ grant: AppGrant, to child: String) -> Bool {
        let own: [AppGrant] =
            isInvitation ? grants.compactMap { $0.naming(child) } : effectiveGrants
        return own.contains { $0.includes(grant) }
    }

    /// Whether this token allows all that an earlier version of it did.
    package func keepsGrants(of earlier: AppToken) -> Bool {
        earlier.grants.allSatisfy { old in grants.contains { $0.includes(old) } }
    }

    /// Returns the expiry of a child, which never outlives its parent.
    package func limiting(expiry: UInt64) -> UInt64 { expires == 0 ? expiry : min(expiry, expires) }
}

extension AppGrant {
    static let placeholder: [UInt8] = Array("{name}".utf8)

    package var isBuiltIn: Bool { namespace.hasPrefix("_") }

    /// Whether its meaning depends on the holder's name.
    var isTemplate: Bool { reach == .ownKeys || prefix.firstRange(of: Self.placeholder) != nil }

    var allowsDelegation: Bool {
        namespace == Delegation.namespace && right == .write && prefix.isEmpty
    }

    /// Replaces `{name}` in the prefix. Returns nil if the prefix becomes longer than a key.
    package func naming(_ name: String) -> AppGrant? {
        withPrefix(prefix.replacing(Self.placeholder, with: name.utf8))
    }

    package func includes(_ other: AppGrant) -> Bool {
        guard reach >= other.reach, covers(other.namespace, other.prefix),
            other.reach == .noKeys || ttlSecondsMax >= other.ttlSecondsMax
        else { return false }
        // A grant for a saved SQL statement holds a whole name: `sales` does not cover `sales2`.
        return namespace != NamespacePolicy.statementNamespace || prefix.isEmpty
            || prefix == other.prefix
    }
}
