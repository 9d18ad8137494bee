// The site's search takes a leading dash as "without this word", so a typed or pasted flag would find nothing.
document.querySelector(".md-search__input").addEventListener("input", ({ target }) => {
  const words = target.value.replace(/(^|\s)--/g, "$1");
  if (words !== target.value) target.value = words;
});
