/**
 * The part of a page that Markdown does not have: its address, its head, and the navigation. The
 * navigation is the README's table of pages, so readers of plain files have the same one.
 */
import { posix } from 'node:path'

export const HOME = 'README.md'
/** The browser refuses whatever a document may ask of another host. */
const POLICY = "default-src 'none'; img-src 'self' file: data:; style-src 'self' file:"

/** The file of the site for a document, a source or a folder. Both are paths from the root. */
export const pageOf = path => `${path.replace(/\.md$/, '')}.html`

/**
 * The address in the site for a link of the document `from`.
 * @param {(path: string) => boolean} hasPage false for a file that is copied as it is
 */
export function addressOf (link, from, hasPage) {
  if (/^(?:[a-z]+:|#)/.test(link)) return link
  const [target, anchor] = link.replace(/\/(?=#|$)/, '').split('#')
  if (!hasPage(posix.join(posix.dirname(from), target))) return link
  return pageOf(target) + (anchor === undefined ? '' : `#${anchor}`)
}

/** One section for each row of the table under "Manual". Its links are paths from the root. */
export function navigationOf (readme) {
  const table = readme.slice(readme.indexOf('\n## Manual\n'))
  return [...table.matchAll(/^\| (\w+) \| (\[.*) \|$/gm)].map(([, heading, cell]) => ({
    heading,
    links: [...cell.matchAll(/\[([^\]]+)\]\(([^)]+)\)/g)]
      .map(([, label, path]) => ({ label, path }))
  }))
}

const escaped = text => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;')

/** @param page `path` is that of its source, and `body` is HTML */
export function framed ({ path, title, body, navigation }) {
  const toRoot = '../'.repeat(path.split('/').length - 1)
  const linkTo = ({ label, path: target }) => {
    const current = target === path ? ' aria-current="page"' : ''
    return `<a href="${toRoot}${addressOf(target, '', () => true)}"${current}>${escaped(label)}</a>`
  }
  const sections = navigation.map(({ heading, links }) => {
    const items = links.map(link => `<li>${linkTo(link)}</li>`).join('')
    return `<h2>${escaped(heading)}</h2><ul>${items}</ul>`
  })
  // A wide table scrolls by itself, also by keyboard, and leaves the page as narrow as it is.
  const content = body.replaceAll('<table>', '<div class="table" tabindex="0"><table>')
    .replaceAll('</table>', '</table></div>')
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="${POLICY}">
<title>${escaped(title)} · Millpond</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="${toRoot}site.css">
<header>${linkTo({ label: 'Millpond', path: HOME })}<a href="#all-pages">All pages</a></header>
<main>
${content}</main>
<nav id="all-pages" aria-label="All pages">
${sections.join('\n')}
</nav>
</html>
`
}
