/** `millpond/dashboard`: the web dashboard, for programs that embed a node (docs/dashboard.md). */
export { createDashboard, type Dashboard, type DashboardOptions } from './dashboard.js'
export type { DashboardAction } from './routes.js'
