// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Whether to run the tests that take seconds in a debug build, as `tools/check system` does.
package let runsSlowTests: Bool = ProcessInfo.processInfo.environment["HOLDFAST_SLOW_TESTS"] == "1"
