// SPDX-License-Identifier: Apache-2.0

/// Checks a stock counter that must not fall below zero: nothing is sold twice, and the value
/// includes every increment.
///
/// Servers divide the stock into *rights*, the amounts that each may sell. The ledger ignores
/// those, and knows only what clients requested and which disks hold each increment. A fault
/// exempts only single increments:
///
/// - one that no disk holds any more;
/// - a sale by a server that lacks a *hidden* increment, which is one that a fault may keep from it
///   undetectably.
public struct StockLedger: Sendable {
    /// Identifies an increment. One that no client requested is a transfer of rights.
    public typealias ID = UInt64
    /// A server's disk.
    public typealias DiskID = Oracle.DiskID

    /// What has happened to a disk.
    public enum Fault: Sendable {
        /// Its server, or the one that replaces it, can tell that records are missing.
        case detectable
        /// It may lack records undetectably.
        case silent
    }

    private struct Request {
        let amount: Int64
        /// Nil until the client has a definite response.
        var isApplied: Bool?
    }

    /// The disks whose identity another running machine shares.
    public var duplicates: Set<DiskID> = []
    /// The disks whose writes no other server accepts any more.
    public var revoked: Set<DiskID> = []

    private var requests: [ID: Request] = [:]
    private var held: [DiskID: Set<ID>] = [:]
    private var written: Set<ID> = []
    /// What a faulty disk has dropped. Nothing else may be lost.
    private var dropped: Set<ID> = []
    private var lost: Set<ID> = []
    private var hidden: Set<ID> = []
    private var uninformedSales: Set<ID> = []

    /// The counter starts at zero.
    public init() {}

    /// Call this before a server can apply the increment.
    public mutating func request(_ id: ID, amount: Int64) { requests[id] = Request(amount: amount) }

    /// Records an acknowledgement or a definite refusal.
    public mutating func respond(to id: ID, isApplied: Bool) { requests[id]?.isApplied = isApplied }

    /// Records everything that a disk holds now.
    ///
    /// - Returns: What is wrong with the sales that appear here for the first time, or nil.
    @discardableResult
    public mutating func observe(_ ids: Set<ID>, on disk: DiskID, after fault: Fault? = nil)
        -> String?
    {
        let new: Set<ID> = ids.subtracting(written)
        written.formUnion(new)
        if revoked.contains(disk) {
            lost.formUnion(new)
            hidden.formUnion(new)
            replace(disk, with: [], after: .silent)
            return nil
        }
        replace(disk, with: ids, after: fault)
        if duplicates.contains(disk) { hidden.formUnion(new) }
        let sales: Set<ID> = new.filter { amount(of: $0) < 0 }
        if hidden.contains(where: { !ids.contains($0) && amount(of: $0) <= 0 && isHeld($0) }) {
            uninformedSales.formUnion(sales)
            // The receiver cannot tell that it was given spent rights unless it has every sale.
            if new.contains(where: { requests[$0] == nil }) { hidden.formUnion(written) }
            return nil
        }
        if sales.isEmpty { return nil }
        let remaining: Int64 = written.filter { amount(of: $0) > 0 || !isExempt($0) }
            .reduce(0) { $0 + amount(of: $1) }
        return remaining < 0 ? "sold \(-remaining) that were not there" : nil
    }

    private mutating func replace(_ disk: DiskID, with ids: Set<ID>, after fault: Fault?) {
        let gone: Set<ID> = held[disk, default: []].subtracting(ids)
        held[disk] = ids
        if fault != nil { dropped.formUnion(gone) }
        for id in gone.intersection(dropped) {
            if !isHeld(id) { lost.insert(id) }
            if fault == .silent { hidden.insert(id) }
        }
    }

    /// Returns what is wrong with the value that a converged server shows, or nil.
    public func check(_ value: Int64) -> String? {
        var lowest: Int64 = 0
        var highest: Int64 = 0
        for (id, request) in requests where request.isApplied != false {
            let isCertain: Bool = request.isApplied == true && !lost.contains(id)
            if isCertain, !written.contains(id) { return "an acknowledged increment is on no disk" }
            if isCertain || request.amount < 0 { lowest += request.amount }
            if isCertain || request.amount > 0 { highest += request.amount }
        }
        return (lowest...highest).contains(value)
            ? nil : "\(value) are left, and not \(lowest...highest)"
    }

    /// How many increments were acknowledged.
    public var acknowledgedCount: Int { requests.values.count { $0.isApplied == true } }

    /// How many of those are exempt.
    public var exemptCount: Int { requests.count { $1.isApplied == true && isExempt($0) } }

    private func amount(of id: ID) -> Int64 { requests[id]?.amount ?? 0 }

    private func isExempt(_ id: ID) -> Bool { lost.contains(id) || uninformedSales.contains(id) }

    private func isHeld(_ id: ID) -> Bool { held.values.contains { $0.contains(id) } }
}
