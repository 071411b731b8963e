// SPDX-License-Identifier: Apache-2.0

/// The files of the web console. A new one is listed here and in `Package.swift`.
package enum ConsoleAssets {
    /// The contents by file name.
    package static var all: [String: [UInt8]] {
        [
            "index.html": PackageResources.index_html,
            "console.css": PackageResources.console_css,
            "icon.svg": PackageResources.icon_svg,
            "access.js": PackageResources.access_js,
            "api.js": PackageResources.api_js,
            "chart.js": PackageResources.chart_js,
            "conflicts.js": PackageResources.conflicts_js,
            "connectors.js": PackageResources.connectors_js,
            "content.js": PackageResources.content_js,
            "data.js": PackageResources.data_js,
            "diagnosis.js": PackageResources.diagnosis_js,
            "dom.js": PackageResources.dom_js,
            "events.js": PackageResources.events_js,
            "fleet.js": PackageResources.fleet_js,
            "format.js": PackageResources.format_js,
            "issues.js": PackageResources.issues_js,
            "main.js": PackageResources.main_js,
            "page.js": PackageResources.page_js,
            "record.js": PackageResources.record_js,
            "session.js": PackageResources.session_js,
            "site.js": PackageResources.site_js,
            "sql.js": PackageResources.sql_js,
            "summary.js": PackageResources.summary_js,
            "topology.js": PackageResources.topology_js,
            "values.js": PackageResources.values_js,
            "widgets.js": PackageResources.widgets_js,
        ]
    }
}
